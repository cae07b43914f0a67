internal import PeerCacheEngine

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// This process's resource usage, for the metrics page. A property is nil if the platform does not report it.
/// Creating an instance reads the current usage, which takes O(open files) time.
struct ProcessStatistics: Sendable {
    let cpuTime = ClusterClock.processTime
    let residentBytes: Int? = ProcessStatistics.currentResidentBytes
    let openFiles: Int? = FileDescriptors.countOpen()
    let openFilesMax: Int? = FileDescriptors.limit

    static var currentResidentBytes: Int? {
        #if os(Linux)
        residentPages.map { $0 * Int(sysconf(CInt(_SC_PAGESIZE))) }
        #else
        nil
        #endif
    }

    #if os(Linux)
    /// The number of resident pages, which is the second field of `statm`.
    private static var residentPages: Int? {
        let file = open("/proc/self/statm", O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return nil }
        defer { close(file) }
        let text = withUnsafeTemporaryAllocation(byteCount: 256, alignment: 1) { buffer in
            let count = read(file, buffer.baseAddress, buffer.count)
            return String(decoding: UnsafeRawBufferPointer(rebasing: buffer.prefix(max(0, count))), as: UTF8.self)
        }
        let numbers = text.split(separator: " ")
        return numbers.count > 1 ? Int(numbers[1]) : nil
    }
    #endif
}
