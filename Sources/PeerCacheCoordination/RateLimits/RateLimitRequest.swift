internal import PeerCacheEngine

/// The parameters of one `take`. The request carries the limit, so the key's owner can count without having created the limiter.
///
/// The encoding is big-endian and gives times in milliseconds. The decoder ignores trailing bytes, so that a later version can add fields.
struct RateLimitRequest: Sendable {
    /// The longest period, which is 365 days.
    static let periodMax = TimeSpan.seconds(365 * 24 * 60 * 60)

    let limit: UInt64
    let period: TimeSpan
    let cost: UInt64
    /// The amount to subtract from the count. Unless it is zero, `cost` is ignored.
    var refund: UInt64 = 0
    /// The window that the caller last saw. The owner continues from it if the key has no stored window, for example after an eviction.
    var lastSeen = RateWindow()

    var isRefund: Bool { refund > 0 }

    /// The request that gives this request's cost back.
    var asRefund: RateLimitRequest { RateLimitRequest(limit: limit, period: period, cost: .max, refund: cost) }
}

extension RateLimitRequest {
    /// The size of the limit, period and cost. The other fields are sent only if they are used.
    private static let shortSize = 3 * fieldSize
    private static let fullSize = 6 * fieldSize
    private static let fieldSize = MemoryLayout<UInt64>.size

    init?(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count >= Self.shortSize else { return nil }
        func field(_ index: Int) -> UInt64 {
            UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: index * Self.fieldSize, as: UInt64.self))
        }
        self.init(limit: field(0), period: .milliseconds(Int64(clamping: field(1))), cost: field(2))
        guard period > .zero, period <= Self.periodMax else { return nil }
        guard bytes.count >= Self.fullSize else { return }
        refund = field(3)
        lastSeen = RateWindow(start: WallTime(milliseconds: field(4)), count: field(5))
    }

    var bytes: [UInt8] {
        let period = UInt64(period.milliseconds)
        let start = lastSeen.start.milliseconds
        let fields = (limit.bigEndian, period.bigEndian, cost.bigEndian, refund.bigEndian, start.bigEndian, lastSeen.count.bigEndian)
        let needsAllFields = isRefund || lastSeen.count > 0
        let size = needsAllFields ? Self.fullSize : Self.shortSize
        return withUnsafeBytes(of: fields) { Array($0.prefix(size)) }
    }
}
