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
        let (folder, otherEntries) = ("/proc/self/fd", 3)  // ".", ".." and the descriptor of the listing
        #else
        let (folder, otherEntries) = ("/dev/fd", 1)
        #endif
        guard let entries = opendir(folder) else { return errno == EMFILE ? limit : nil }
        defer { closedir(entries) }
        var count = 0
        while readdir(entries) != nil { count += 1 }
        return max(0, count - otherEntries)
    }

    /// Whether the number of a new descriptor shows that the process is near its limit. The system assigns the lowest free number, so a
    /// high number proves that many descriptors are open. A low number proves nothing, because it may be the only free number.
    static func isNearLimit(newDescriptor: CInt) -> Bool { limit.map { isNear(Int(newDescriptor), $0) } ?? false }

    static var isNearLimit: Bool {
        guard let limit, limit <= CInt.max else { return false }
        // Counting is expensive in a process with many sockets, so first sample whether any high numbers are in use.
        let samples = stride(from: limit / 4 * 3, to: limit, by: max(1, limit / 64))
        guard samples.contains(where: { fcntl(CInt($0), F_GETFD) >= 0 }) else { return false }
        return countOpen().map { isNear($0, limit) } ?? false
    }

    /// The last fifth of the limit is left for connections and for the application.
    private static func isNear(_ count: Int, _ limit: Int) -> Bool { count >= limit - limit / 5 }
}
