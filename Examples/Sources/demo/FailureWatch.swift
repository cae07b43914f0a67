/// Counts the failed background requests to the given shops. Failures from before the watch was created are not counted.
struct FailureWatch {
    private static let reasonsShown = 3

    private let shops: [ShopProcess]
    private let countAtStart: Int

    init(_ shops: [ShopProcess]) {
        self.shops = shops
        countAtStart = Self.failures(of: shops)
    }

    var count: Int { Self.failures(of: shops) - countAtStart }

    /// A few failure reasons to append to a check's description, or an empty string if no request failed.
    var reasons: String {
        guard count > 0 else { return "" }
        let shown = shops.flatMap(\.recorder.totals.reasons).suffix(Self.reasonsShown)
        return " (\(shown.joined(separator: "; ")))"
    }

    private static func failures(of shops: [ShopProcess]) -> Int {
        shops.reduce(0) { $0 + $1.recorder.totals.failures }
    }
}
