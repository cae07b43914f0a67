internal import PeerCacheCore

/// A plain consistent-hash ring of named nodes (Karger et al., "Consistent Hashing and Random Trees", STOC 1997), usable on its own.
///
/// The caches themselves place keys by slots with a bound on every peer's load; this ring has no such bound: with 150 points per node the
/// fullest of 16 nodes gets about 1.2 times the mean. Two rings with the same nodes and weights answer alike, whatever the order of the
/// calls. Keys are hashed by XXH3 without a secret: do not use the ring if an attacker can choose the keys.
public struct HashRing: Sendable {
    private struct Point: Comparable {
        var position: UInt64
        /// Index into `nodes`.
        var node: Int

        /// Equal positions (never seen, but possible) go by name, as `nodes` is sorted.
        static func < (left: Point, right: Point) -> Bool {
            left.position != right.position ? left.position < right.position : left.node < right.node
        }
    }

    /// The nodes, sorted by name, without duplicates.
    public private(set) var nodes: [String] = []
    private var points: [Point] = []
    private let virtualNodes: Int

    /// An empty ring.
    /// - Parameter virtualNodes: points per unit of weight; clamped to 1...4,096. More: more even shares, more memory.
    public init(virtualNodes: Int = 150) { self.virtualNodes = min(max(virtualNodes, 1), 4096) }

    /// Adds a node, or gives a node that is there another weight.
    /// - Parameters:
    ///   - node: its name.
    ///   - weight: clamped to 0...1,000; a node of weight 0 is listed but gets no keys.
    /// - Complexity: O(n log n) for n points on the ring.
    public mutating func add(_ node: String, weight: Int = 1) {
        remove(node)
        let index = nodes.partitioningIndex { $0 >= node }
        nodes.insert(node, at: index)
        for point in points.indices where points[point].node >= index { points[point].node += 1 }
        for number in 0..<(virtualNodes * min(max(weight, 0), 1000)) {
            // Seed 0 is left to the keys, so a key that equals a node's name falls anywhere.
            points.append(Point(position: publicHash(node, seed: UInt64(number) + 1), node: index))
        }
        points.sort()
    }

    /// Removes a node. Nothing happens when it is not there. O(n) for n points on the ring.
    public mutating func remove(_ node: String) {
        let index = nodes.partitioningIndex { $0 >= node }
        guard index < nodes.count, nodes[index] == node else { return }
        nodes.remove(at: index)
        points.removeAll { $0.node == index }
        for point in points.indices where points[point].node > index { points[point].node -= 1 }
    }

    /// The node for a key, or nil when no node has weight. O(log n).
    public func node(forKey key: some CacheKey) -> String? {
        let hash = key.withKeyBytes { publicHash($0) }
        return points.isEmpty ? nil : nodes[points[firstPoint(atOrAfter: hash) % points.count].node]
    }

    /// The first `count` distinct nodes for a key, clockwise; fewer when there are fewer.
    public func nodes(forKey key: String, count: Int) -> [String] {
        guard count > 0, !points.isEmpty else { return [] }
        var found: [Int] = []
        let first = firstPoint(atOrAfter: publicHash(key))
        for step in points.indices where found.count < min(count, nodes.count) {
            let node = points[(first + step) % points.count].node
            if !found.contains(node) { found.append(node) }
        }
        return found.map { nodes[$0] }
    }

    /// `points.count` when the hash lies behind the last point; callers wrap around.
    private func firstPoint(atOrAfter hash: UInt64) -> Int { points.partitioningIndex { $0.position >= hash } }
}
