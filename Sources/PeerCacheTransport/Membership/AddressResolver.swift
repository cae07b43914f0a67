internal import CPeerCacheServiceRecords
package import NIOCore
internal import NIOPosix
package import PeerCacheCore

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Resolves host names for discovery and binding. The system's resolver can block for half a minute, so lookups run concurrently on a
/// dedicated thread pool. Names that are not resolved in time are omitted.
package enum AddressResolver {
    package typealias LookUp = @Sendable (_ host: String, _ port: UInt16) throws -> [PeerAddress]

    /// The timeout for one resolution. For a service, it covers the lookup of the SRV records and of all their targets.
    package static let lookupTimeout = Duration.seconds(5)
    private static let servicesMax = 1024
    private static let threads = {
        let threads = NIOThreadPool(numberOfThreads: 8)
        threads.start()
        return threads
    }()

    /// Returns the distinct A and AAAA addresses of a name, in the system's order. An IP address resolves to itself.
    package static func addresses(of host: String, port: UInt16) async throws -> [PeerAddress] {
        try await addresses(of: [PeerAddress(host: host, port: port)])
    }

    /// Returns the distinct addresses of all hosts, in order. Hosts that do not exist are skipped, because pods are often replaced. Throws
    /// if none of the hosts exist or if a lookup fails for another reason. The error contains the addresses that were found.
    package static func addresses(
        of hosts: [PeerAddress],
        until deadline: ContinuousClock.Instant = .now + lookupTimeout,
        lookUp: @escaping LookUp = systemLookUp
    ) async throws -> [PeerAddress] {
        let results = await runConcurrently(hosts, until: deadline, known: { $0.isIPAddress ? [$0] : nil }) { try lookUp($0.host, $0.port) }
        var addresses: [PeerAddress] = []
        var known: Set<PeerAddress> = []
        for case .success(let found)? in results {
            addresses += found.filter { known.insert($0).inserted }
        }
        let errors = zip(hosts, results).compactMap { host, result -> AddressResolutionError? in
            switch result {
            case .success:
                nil
            case .failure(let error as AddressResolutionError):
                error
            case .failure(let error):
                AddressResolutionError(host: host.host, reason: "\(error)", isNameUnknown: false)
            case nil:
                .timedOut(host.host)
            }
        }
        guard var error = errors.first(where: { !$0.isNameUnknown }) ?? (addresses.isEmpty ? errors.first : nil) else { return addresses }
        error.found = addresses
        throw error
    }

    /// Returns the distinct addresses and ports in a service's SRV records (RFC 2782). Priorities and weights are ignored, because all
    /// members are equal.
    /// - Parameter serverPort: The port of a name server on 127.0.0.1 to query, or 0 to use the system's name servers.
    package static func services(
        of name: String,
        serverPort: UInt16 = 0,
        within limit: Duration = lookupTimeout,
        lookUp: @escaping LookUp = systemLookUp
    ) async throws -> [PeerAddress] {
        let deadline = ContinuousClock.now + limit
        let results = await runConcurrently([name], until: deadline) { try records(of: $0, serverPort) }
        guard let targets = try results.first??.get() else {
            throw AddressResolutionError.timedOut(name)
        }
        return try await addresses(of: targets, until: deadline, lookUp: lookUp)
    }

    /// Runs the blocking `work` on the thread pool for each input. Inputs for which `known` returns a result are skipped. Returns the
    /// results in input order, with `nil` for each input that timed out.
    private static func runConcurrently<Input: Sendable, Output: Sendable>(
        _ inputs: [Input],
        until deadline: ContinuousClock.Instant,
        known: (Input) -> Output? = { _ in nil },
        _ work: @escaping @Sendable (Input) throws -> Output
    ) async -> [Result<Output, any Error>?] {
        var results = inputs.map { input in known(input).map { Result<Output, any Error>.success($0) } }
        var missing = results.count { $0 == nil }
        if missing == 0 {
            return results
        }
        let (stream, continuation) = AsyncStream.makeStream(of: (Int, Result<Output, any Error>).self)
        for (index, input) in inputs.enumerated() where results[index] == nil {
            threads.submit { _ in
                // If the deadline has passed, skip the work, because the caller is no longer waiting.
                if ContinuousClock.now < deadline {
                    continuation.yield((index, Result { try work(input) }))
                }
            }
        }
        let timer = Task {
            try? await ClusterClock.sleepInRealTime(until: deadline)
            continuation.finish()
        }
        defer { timer.cancel() }
        for await (index, result) in stream {
            results[index] = result
            missing -= 1
            if missing == 0 {
                break
            }
        }
        return results
    }

    private static func records(of name: String, _ serverPort: UInt16) throws -> [PeerAddress] {
        var records = [peercache_service](repeating: peercache_service(), count: servicesMax)
        var reason: UnsafePointer<CChar>?
        let found = peercache_services(name, serverPort, &records, CInt(servicesMax), &reason)
        guard found >= 0 else {
            throw AddressResolutionError(host: name, reason: reason.map { String(cString: $0) } ?? "unknown", isNameUnknown: found == -2)
        }
        return records.prefix(min(Int(found), servicesMax)).map { PeerAddress(host: targetName($0), port: $0.port) }
    }

    private static func targetName(_ record: peercache_service) -> String {
        withUnsafeBytes(of: record.target) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
    }

    #if canImport(Darwin)
    private static let unknownNameCodes: [CInt] = [EAI_NONAME, EAI_NODATA]
    #else
    /// `EAI_NODATA` means that the name has no address. It is -5 in both glibc and musl, but Swift does not import this GNU extension.
    private static let unknownNameCodes: [CInt] = [EAI_NONAME, -5]
    #endif

    package static let systemLookUp: LookUp = { host, port in
        var hints = addrinfo()
        hints.ai_family = AF_UNSPEC
        #if canImport(Glibc)
        hints.ai_socktype = CInt(SOCK_STREAM.rawValue)
        #else
        hints.ai_socktype = CInt(SOCK_STREAM)
        #endif
        var list: UnsafeMutablePointer<addrinfo>?
        let code = getaddrinfo(host, nil, &hints, &list)
        guard code == 0 else {
            throw AddressResolutionError(
                host: host,
                reason: String(cString: gai_strerror(code)),
                isNameUnknown: unknownNameCodes.contains(code)
            )
        }
        defer { freeaddrinfo(list) }
        var found: [PeerAddress] = []
        var next = list
        while let info = next {
            var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
            if getnameinfo(info.pointee.ai_addr, info.pointee.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST) == 0 {
                let bytes = text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }
                let address = PeerAddress(host: String(decoding: bytes, as: UTF8.self), port: port)
                if !found.contains(address) {
                    found.append(address)
                }
            }
            next = info.pointee.ai_next
        }
        return found
    }

    /// Returns the local address that the system would use to reach `destination`. Connecting a UDP socket finds it without sending data.
    package static func localHost(towards destination: PeerAddress, group: any EventLoopGroup) async -> String? {
        guard let remote = try? SocketAddress(ipAddress: destination.host, port: Int(max(destination.port, 1))) else { return nil }
        let bootstrap = DatagramBootstrap(group: group).channelInitializer { $0.eventLoop.makeCompletedFuture(.success($0.closeOnExec())) }
        guard let channel = try? await bootstrap.connect(to: remote).get() else { return nil }
        let host = channel.localAddress?.ipAddress
        try? await channel.close()
        return host
    }
}

extension PeerAddress {
    fileprivate var isIPAddress: Bool { (try? SocketAddress(ipAddress: host, port: Int(port))) != nil }
}
