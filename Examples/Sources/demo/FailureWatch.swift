/// Counts the failed background requests to the given shops. Failures from before the watch was created are not counted.
struct FailureWatch {
    private let shops: [ShopProcess]
    private let before: [Int]

    init(_ shops: [ShopProcess]) {
        self.shops = shops
        before = shops.map(\.recorder.totals.failures)
    }

    var count: Int { zip(shops, before).reduce(0) { $0 + $1.0.recorder.totals.failures - $1.1 } }

    /// A few failure reasons to append to a check's description, or an empty string if no request failed.
    var reasons: String {
        guard count > 0 else { return "" }
        return " (\(shops.flatMap(\.recorder.totals.reasons).suffix(3).joined(separator: "; ")))"
    }
}
