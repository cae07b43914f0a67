import Foundation

/// The values of one metric, with one value for each round. For comparison, it can also hold another system's values from the same rounds.
struct Measurement {
    /// The stable, dotted name of the metric, for example `rpc.get.50.global.throughput`.
    var metric: String
    var unit: String
    var values: [Double] = []
    /// The system that the metric is compared with, for example `redis GET`.
    var peer: String?
    var peerValues: [Double] = []

    /// The ratio of each value to the other system's value from the same round.
    var ratios: [Double] { zip(values, peerValues).filter { $0.1 > 0 }.map { $0.0 / $0.1 } }
}

/// The measurements of a benchmark, in the order in which they were first added.
struct Measurements {
    private(set) var all: [Measurement] = []
    private var positions: [String: Int] = [:]

    /// Adds one round's value. If a metric is compared with several systems, each comparison gets its own line in the report.
    mutating func add(_ metric: String, _ value: Double, _ unit: String, peer: (name: String, value: Double)? = nil) {
        let line = peer.map { "\(metric) \($0.name)" } ?? metric
        let position = positions[line] ?? all.count
        if position == all.count {
            positions[line] = position
            all.append(Measurement(metric: metric, unit: unit, peer: peer?.name))
        }
        all[position].values.append(value)
        if let peer {
            all[position].peerValues.append(peer.value)
        }
    }
}

extension [Double] {
    /// The median, or NaN if the array is empty.
    var median: Double {
        if isEmpty {
            return .nan
        }
        let sorted = sorted()
        let middle = count / 2
        return count % 2 == 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2
    }
}
