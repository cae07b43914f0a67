#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Reports how many file descriptors this process uses and may use. The transport and the process metrics call it.
package enum FileDescriptors {
    /// The soft limit, as shown by `ulimit -n`.
    package static var limit: Int? {
        #if canImport(Glibc)
        let resource = __rlimit_resource_t(UInt32(RLIMIT_NOFILE.rawValue))
        #else
        let resource = RLIMIT_NOFILE
        #endif
        var limit = rlimit()
        return getrlimit(resource, &limit) == 0 ? Int(clamping: limit.rlim_cur) : nil
    }

    /// Counts the open descriptors, in O(open descriptors). Returns nil if the system cannot list them.
    package static func countOpen() -> Int? {
        #if os(Linux)
        let folder = "/proc/self/fd"
        let otherEntries = 3  // ".", ".." and the descriptor of the listing
        #else
        let folder = "/dev/fd"
        let otherEntries = 1
        #endif
        guard let entries = opendir(folder) else {
            return errno == EMFILE ? limit : nil
        }
        defer { closedir(entries) }
        var count = 0
        while readdir(entries) != nil {
            count += 1
        }
        return max(0, count - otherEntries)
    }

    /// Whether the process is near its limit, judging by the number of a new descriptor. The system assigns the lowest free number, so a
    /// high number proves that many descriptors are open. A low number proves nothing, because all higher numbers may be in use.
    static func isNearLimit(newDescriptor: CInt) -> Bool {
        limit.map { isNear(Int(newDescriptor), $0) } ?? false
    }

    static var isNearLimit: Bool {
        guard let limit, limit <= CInt.max else { return false }
        // Counting is expensive in a process with many sockets. First test a few high descriptor numbers to see if any are in use.
        let samples = stride(from: limit / 4 * 3, to: limit, by: max(1, limit / 64))
        guard samples.contains(where: { fcntl(CInt($0), F_GETFD) >= 0 }) else { return false }
        return countOpen().map { isNear($0, limit) } ?? false
    }

    /// Returns `true` from 80 % of the limit upwards. The remaining descriptors are reserved for connections and for the application.
    private static func isNear(_ count: Int, _ limit: Int) -> Bool {
        count >= limit - limit / 5
    }
}
