internal import Synchronization

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Address space and memory from the system: the only file of the store with system calls.
///
/// Memory that was committed once stays readable until the reservation is released, also after ``decommit(_:_:)``: a reader with an
/// outdated handle reads old bytes or zeros, and does not fault.
package final class PageSource: Sendable {
    /// A range of addresses.
    struct Reservation {
        var base: UnsafeMutableRawPointer
        /// What the system gave, before alignment.
        fileprivate var raw: UnsafeMutableRawPointer
        fileprivate var rawBytes: Int
    }

    static let alignment = 2 << 20

    /// Bytes of a page of the system: 4 KiB mostly, 16 or 64 KiB on some arm64 machines. It takes memory back in whole ones only.
    let pageBytes: Int
    private let requests = Atomic<Int>(0)
    private let failing: Int?

    /// - Parameters:
    ///   - failing: number of the request that fails, counted from 0; for tests. Nil: none but those the system refuses.
    ///   - pageBytes: a multiple of the system's own; for tests of machines with larger pages. Nil: the system's.
    package init(failing: Int? = nil, pageBytes: Int? = nil) {
        self.failing = failing
        self.pageBytes = pageBytes ?? max(4096, Int(sysconf(Int32(_SC_PAGESIZE))))
    }

    /// Requests so far: what a test may let fail.
    package var requestCount: Int { requests.load(ordering: .relaxed) }

    private func fails() -> Bool { requests.wrappingAdd(1, ordering: .relaxed).oldValue == failing }

    /// Addresses without memory, aligned to 2 MiB.
    func reserve(_ bytes: Int) -> Reservation? {
        let rawBytes = bytes + Self.alignment
        guard !fails(), let raw = mmap(nil, rawBytes, PROT_NONE, MAP_PRIVATE | Self.anonymous, -1, 0), raw != MAP_FAILED else { return nil }
        let aligned = (UInt(bitPattern: raw) + UInt(Self.alignment) - 1) & ~(UInt(Self.alignment) - 1)
        return Reservation(base: raw + Int(aligned - UInt(bitPattern: raw)), raw: raw, rawBytes: rawBytes)
    }

    func release(_ reservation: Reservation) { munmap(reservation.raw, reservation.rawBytes) }

    /// Makes a range writable; it reads as zeros. False: the system has none.
    func commit(_ start: UnsafeMutableRawPointer, _ bytes: Int, huge: Bool = false) -> Bool {
        guard !fails(), isPageStart(start), mprotect(start, bytes, PROT_READ | PROT_WRITE) == 0 else { return false }
        #if os(Linux)
        if huge { madvise(start, bytes, MADV_HUGEPAGE) }
        #endif
        return true
    }

    /// Whether a range that was decommitted may be used again. The system fills it when it is touched.
    func recommit() -> Bool { !fails() }

    /// Keeps the system from filling the holes that ``decommit(_:_:)`` will leave in these 2 MiB.
    func forbidHugePages(_ start: UnsafeMutableRawPointer, _ bytes: Int) {
        #if os(Linux)
        madvise(start, bytes, MADV_NOHUGEPAGE)
        #endif
    }

    /// Gives the memory of a range back; its addresses stay readable. The range begins with a page of the system. It may end within one, which
    /// then goes as a whole.
    func decommit(_ start: UnsafeMutableRawPointer, _ bytes: Int) {
        guard isPageStart(start) else { return }
        let bytes = (bytes + pageBytes - 1) & ~(pageBytes - 1)
        #if os(Linux)
        madvise(start, bytes, MADV_DONTNEED)
        #else
        madvise(start, bytes, MADV_FREE)
        #endif
    }

    /// The system refuses what begins elsewhere.
    private func isPageStart(_ address: UnsafeMutableRawPointer) -> Bool { UInt(bitPattern: address) & UInt(pageBytes - 1) == 0 }

    #if canImport(Darwin)
    private static let anonymous = MAP_ANON
    #else
    private static let anonymous = MAP_ANONYMOUS | MAP_NORESERVE
    #endif
}
