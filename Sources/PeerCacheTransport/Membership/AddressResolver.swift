package import NIOCore
internal import NIOPosix
package import PeerCacheCore

/// Resolves host names for discovery and binding. The system's resolver can block for half a minute, so lookups run concurrently on a
/// dedicated thread pool. Names that are not resolved in time are omitted.
package enum AddressResolver {
    package typealias LookUp = @Sendable (_ host: String, _ port: UInt16) throws -> [PeerAddress]

    struct ServiceRecord: Sendable {
        var target: PeerAddress
        /// The target's IP addresses that the name server has sent with the record, at most one of each IP version.
        var attachedHosts: [String]
    }

    /// The timeout for one resolution. For a service, it covers the lookup of the SRV records and of all their targets.
    package static let lookupTimeout = Duration.seconds(5)
    /// The number of lookups that can block at the same time.
    private static let threadCount = 8
    private static let threads = {
        let threads = NIOThreadPool(numberOfThreads: threadCount)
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
        let results = await runConcurrently(hosts, until: deadline, known: { $0.isIPAddress ? [$0] : nil }) { address in
            try lookUp(address.host, address.port)
        }
        return try merge(results, of: hosts)
    }

    /// Combines the results of the hosts' lookups into distinct addresses. A `nil` result stands for a lookup that timed out.
    private static func merge(_ results: [Result<[PeerAddress], any Error>?], of hosts: [PeerAddress]) throws -> [PeerAddress] {
        var addresses: [PeerAddress] = []
        var seen: Set<PeerAddress> = []
        var errors: [AddressResolutionError] = []
        for (host, result) in zip(hosts, results) {
            switch result {
            case .success(let found):
                for address in found where !seen.contains(address) {
                    seen.insert(address)
                    addresses.append(address)
                }
            case .failure(let error as AddressResolutionError):
                errors.append(error)
            case .failure(let error):
                errors.append(AddressResolutionError(host: host.host, reason: "\(error)", isNameUnknown: false))
            case nil:
                errors.append(.timedOut(host.host))
            }
        }

        // Names that do not exist are an error only if no address was found.
        if !addresses.isEmpty {
            errors.removeAll { $0.isNameUnknown }
        }
        let failedLookup = errors.first { !$0.isNameUnknown }
        guard var error = failedLookup ?? errors.first else { return addresses }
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
        let records = try await serviceRecords(of: name, serverPort: serverPort, until: deadline)
        return try await addresses(of: records.map(\.target), until: deadline, lookUp: lookUp)
    }

    static func serviceRecords(of name: String, serverPort: UInt16, until deadline: ContinuousClock.Instant) async throws -> [ServiceRecord]
    {
        let results = await runConcurrently([name], until: deadline) { name in
            try queryServiceRecords(of: name, serverPort: serverPort)
        }
        guard let result = results[0] else {
            throw AddressResolutionError.timedOut(name)
        }
        return try result.get()
    }

    /// Runs the blocking `work` on the thread pool for each input. Inputs for which `known` returns a result are skipped. Returns the
    /// results in input order, with `nil` for each input that timed out.
    private static func runConcurrently<Input: Sendable, Output: Sendable>(
        _ inputs: [Input],
        until deadline: ContinuousClock.Instant,
        known: (Input) -> Output? = { _ in nil },
        _ work: @escaping @Sendable (Input) throws -> Output
    ) async -> [Result<Output, any Error>?] {
        var results: [Result<Output, any Error>?] = inputs.map { input in
            guard let output = known(input) else { return nil }
            return .success(output)
        }
        var pendingCount = results.count { $0 == nil }
        if pendingCount == 0 {
            return results
        }

        let (stream, continuation) = AsyncStream.makeStream(of: (Int, Result<Output, any Error>).self)
        for (index, input) in inputs.enumerated() where results[index] == nil {
            threads.submit { _ in
                // If the deadline has passed, skip the work, because the caller is no longer waiting.
                if ContinuousClock.now < deadline {
                    let result = Result { try work(input) }
                    continuation.yield((index, result))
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
            pendingCount -= 1
            if pendingCount == 0 {
                break
            }
        }
        return results
    }

    // MARK: Routes

    /// Returns the local address that the system would use to reach `destination`. Connecting a UDP socket finds it without sending data.
    package static func localHost(towards destination: PeerAddress, group: any EventLoopGroup) async -> String? {
        guard let remote = try? SocketAddress(ipAddress: destination.host, port: Int(max(destination.port, 1))) else { return nil }
        let bootstrap = DatagramBootstrap(group: group).channelInitializer { channel in
            channel.closeOnExec()
            return channel.eventLoop.makeSucceededVoidFuture()
        }
        guard let channel = try? await bootstrap.connect(to: remote).get() else { return nil }
        let host = channel.localAddress?.ipAddress
        try? await channel.close()
        return host
    }
}

extension PeerAddress {
    fileprivate var isIPAddress: Bool { (try? SocketAddress(ipAddress: host, port: Int(port))) != nil }
}
