internal import Synchronization

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Obtains address space and memory from the operating system. The store makes no other system calls.
///
/// Committed memory stays readable until its reservation is released, even after ``decommit(_:_:)``. So a reader with a stale handle sees
/// old bytes or zeros instead of faulting.
package final class PageSource: Sendable {
    struct Reservation {
        var base: UnsafeMutableRawPointer
        /// The address that `mmap` returned, before alignment.
        fileprivate var raw: UnsafeMutableRawPointer
        fileprivate var rawBytes: Int
    }

    /// The size of a huge page. Reservations are aligned to it.
    static let alignment = 2 << 20
    /// The smallest page size of any supported system.
    static let pageBytesMin = 4096

    /// The system's page size, usually 4 KiB, but 16 or 64 KiB on some arm64 machines. Only whole pages can be decommitted.
    let pageBytes: Int
    private let requests = Atomic<Int>(0)
    private let failingRequest: Int?

    /// - Parameters:
    ///   - failingRequest: For tests, the zero-based number of a request that should fail.
    ///   - pageBytes: For tests, a page size to simulate. It must be a multiple of the system's page size.
    package init(failingRequest: Int? = nil, pageBytes: Int? = nil) {
        self.failingRequest = failingRequest
        self.pageBytes = pageBytes ?? max(Self.pageBytesMin, Int(sysconf(Int32(_SC_PAGESIZE))))
    }

    /// The number of requests so far. Tests use it to choose a request that should fail.
    package var requestCount: Int { requests.load(ordering: .relaxed) }

    private func shouldFail() -> Bool {
        requests.wrappingAdd(1, ordering: .relaxed).oldValue == failingRequest
    }

    /// Reserves address space, aligned to 2 MiB, without committing memory.
    func reserve(_ bytes: Int) -> Reservation? {
        if shouldFail() {
            return nil
        }
        let rawBytes = bytes + Self.alignment
        guard let raw = mmap(nil, rawBytes, PROT_NONE, MAP_PRIVATE | Self.anonymous, -1, 0), raw != MAP_FAILED else { return nil }
        let address = Int(bitPattern: raw)
        let padding = address.aligned(to: Self.alignment) - address
        return Reservation(base: raw + padding, raw: raw, rawBytes: rawBytes)
    }

    func release(_ reservation: Reservation) {
        munmap(reservation.raw, reservation.rawBytes)
    }

    /// Makes a range writable and zero-filled. Returns `false` if the system is out of memory.
    func commit(_ start: UnsafeMutableRawPointer, _ bytes: Int, huge: Bool = false) -> Bool {
        guard !shouldFail(), isPageStart(start) else { return false }
        let status = mprotect(start, bytes, PROT_READ | PROT_WRITE)
        guard status == 0 else { return false }
        #if os(Linux)
        if huge {
            madvise(start, bytes, MADV_HUGEPAGE)
        }
        #endif
        return true
    }

    /// Returns whether a decommitted range may be reused. No system call is needed, because the pages are faulted in on first access.
    func recommit() -> Bool {
        !shouldFail()
    }

    /// Disables huge pages for a 2 MiB extent. Otherwise, the system could allocate memory again for pages that were decommitted.
    func forbidHugePages(_ start: UnsafeMutableRawPointer, _ bytes: Int) {
        #if os(Linux)
        madvise(start, bytes, MADV_NOHUGEPAGE)
        #endif
    }

    /// Returns a range's memory to the system. The range stays readable. `start` must be page-aligned. `bytes` is rounded up to full pages.
    func decommit(_ start: UnsafeMutableRawPointer, _ bytes: Int) {
        guard isPageStart(start) else { return }
        let bytes = bytes.aligned(to: pageBytes)
        #if os(Linux)
        madvise(start, bytes, MADV_DONTNEED)
        #else
        madvise(start, bytes, MADV_FREE)
        #endif
    }

    /// Returns whether an address is page-aligned, which the system calls require.
    private func isPageStart(_ address: UnsafeMutableRawPointer) -> Bool {
        (Int(bitPattern: address) & (pageBytes - 1)) == 0
    }

    #if canImport(Darwin)
    private static let anonymous = MAP_ANON
    #else
    private static let anonymous = MAP_ANONYMOUS | MAP_NORESERVE
    #endif
}
