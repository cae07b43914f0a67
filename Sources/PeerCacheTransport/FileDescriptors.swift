#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Reports how many file descriptors this process uses and may use. The transport and the process metrics call it.
package enum FileDescriptors {
    /// The quick check divides the descriptor numbers into this many equal steps, and tests those in the top quarter.
    private static let sampleSteps = 64

    /// The soft limit, as shown by `ulimit -n`.
    package static var limit: Int? {
        #if canImport(Glibc)
        let resource = __rlimit_resource_t(UInt32(RLIMIT_NOFILE.rawValue))
        #else
        let resource = RLIMIT_NOFILE
        #endif
        var limit = rlimit()
        guard getrlimit(resource, &limit) == 0 else { return nil }
        return Int(clamping: limit.rlim_cur)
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
            // Listing needs a descriptor too. If none is left, all of them are open.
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
        guard let limit else { return false }
        return Int(newDescriptor) >= threshold(for: limit)
    }

    /// Whether the process is near its limit, judging by the number of open descriptors.
    static var isNearLimit: Bool {
        guard let limit, limit <= CInt.max else { return false }
        // Counting is expensive in a process with many sockets. First test a few high descriptor numbers to see if any are in use.
        let topQuarterStart = limit / 4 * 3
        let samples = stride(from: topQuarterStart, to: limit, by: max(1, limit / sampleSteps))
        guard samples.contains(where: isOpen), let openCount = countOpen() else { return false }
        return openCount >= threshold(for: limit)
    }

    private static func isOpen(_ descriptor: Int) -> Bool {
        fcntl(CInt(descriptor), F_GETFD) >= 0
    }

    /// Returns 80 % of the limit. The remaining descriptors are reserved for connections and for the application.
    private static func threshold(for limit: Int) -> Int {
        limit - limit / 5
    }
}
