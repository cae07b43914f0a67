internal import CPeerCacheServiceRecords
internal import PeerCacheCore

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Wraps the C functions that query the system's resolver. They block, so ``AddressResolver`` calls them only on its thread pool.
extension AddressResolver {
    /// The maximum number of SRV records that are read for one service.
    private static let servicesMax = 1024
    /// The result of `peercache_services` if the name or its records do not exist.
    private static let unknownServiceCode: CInt = -2

    /// Queries a service's SRV records, which blocks the thread.
    static func queryServiceRecords(of name: String, serverPort: UInt16) throws -> [ServiceRecord] {
        var records = [peercache_service](repeating: peercache_service(), count: servicesMax)
        var reason: UnsafePointer<CChar>?
        let found = peercache_services(name, serverPort, &records, CInt(servicesMax), &reason)
        guard found >= 0 else {
            let description = reason.map { String(cString: $0) }
            throw AddressResolutionError(host: name, reason: description ?? "unknown", isNameUnknown: found == unknownServiceCode)
        }
        return records.prefix(Int(found)).map(serviceRecord)
    }

    private static func serviceRecord(_ record: peercache_service) -> ServiceRecord {
        let name = withUnsafeBytes(of: record.target, string(fromNullTerminated:))
        let ipv4 = withUnsafeBytes(of: record.ipv4, string(fromNullTerminated:))
        let ipv6 = withUnsafeBytes(of: record.ipv6, string(fromNullTerminated:))
        return ServiceRecord(target: PeerAddress(host: name, port: record.port), attachedHosts: [ipv4, ipv6].filter { !$0.isEmpty })
    }

    private static func string(fromNullTerminated buffer: UnsafeRawBufferPointer) -> String {
        let bytes = buffer.prefix { $0 != 0 }
        return String(decoding: bytes, as: UTF8.self)
    }

    #if canImport(Darwin)
    private static let unknownNameCodes: [CInt] = [EAI_NONAME, EAI_NODATA]
    #else
    /// `EAI_NODATA` means that the name has no address. It is -5 in both glibc and musl, but Swift does not import this GNU extension.
    private static let unknownNameCodes: [CInt] = [EAI_NONAME, -5]
    #endif

    /// Resolves a name with `getaddrinfo`, which blocks the thread.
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
        while let entry = next?.pointee {
            next = entry.ai_next
            guard let numericHost = numericHost(of: entry) else { continue }
            let address = PeerAddress(host: numericHost, port: port)
            if !found.contains(address) {
                found.append(address)
            }
        }
        return found
    }

    private static func numericHost(of entry: addrinfo) -> String? {
        var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
        let code = getnameinfo(entry.ai_addr, entry.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST)
        guard code == 0 else { return nil }
        return text.withUnsafeBytes(string(fromNullTerminated:))
    }
}
