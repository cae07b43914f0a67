internal import PeerCacheCore

/// A standalone consistent-hash ring of named nodes (Karger et al., "Consistent Hashing and Random Trees", STOC 1997).
///
/// Unlike the slot placement that caches use, the ring does not bound a node's load. With 150 points per node, the fullest of 16 nodes gets
/// about 1.2 times the mean. Rings with the same nodes and weights give the same results, regardless of insertion order. Keys are hashed
/// with unkeyed XXH3, so do not use the ring if an attacker can choose the keys.
public struct HashRing: Sendable {
    private struct Point: Comparable {
        var position: UInt64
        var node: Int

        /// Orders points by position. Ties are rare and are broken by node index, which amounts to ordering by node name.
        static func < (left: Point, right: Point) -> Bool {
            (left.position, left.node) < (right.position, right.node)
        }
    }

    private static let virtualNodesMax = 4096

    /// The nodes, sorted by name, without duplicates.
    public private(set) var nodes: [String] = []
    private var points: [Point] = []
    private let virtualNodes: Int

    /// Creates an empty ring.
    /// - Parameter virtualNodes: The points per unit of weight, clamped to 1...4,096. More points balance better but use more memory.
    public init(virtualNodes: Int = 150) {
        self.virtualNodes = min(max(virtualNodes, 1), Self.virtualNodesMax)
    }

    /// Adds a node, or changes the weight of an existing node.
    /// - Parameters:
    ///   - node: The node's name.
    ///   - weight: The node's relative share of the keys, clamped to 0...1,000. A node with weight 0 is listed but gets no keys.
    /// - Complexity: O(n log n) for n points on the ring.
    public mutating func add(_ node: String, weight: Int = 1) {
        remove(node)
        let index = nodes.partitioningIndex { $0 >= node }
        nodes.insert(node, at: index)
        for point in points.indices where points[point].node >= index {
            points[point].node += 1
        }
        let clampedWeight = min(max(weight, 0), MemberLimits.weightMax)
        for number in 0..<(virtualNodes * clampedWeight) {
            // Start at seed 1, because keys are hashed with seed 0. Otherwise a key equal to a node's name would always map to that node.
            points.append(Point(position: publicHash(node, seed: UInt64(number) + 1), node: index))
        }
        points.sort()
    }

    /// Removes a node if it is present. Takes O(n) time for n points on the ring.
    public mutating func remove(_ node: String) {
        let index = nodes.partitioningIndex { $0 >= node }
        guard index < nodes.count, nodes[index] == node else { return }
        nodes.remove(at: index)
        points.removeAll { $0.node == index }
        for point in points.indices where points[point].node > index {
            points[point].node -= 1
        }
    }

    /// Returns the node for a key, or nil if no node has a positive weight. Takes O(log n) time.
    public func node(forKey key: some CacheKey) -> String? {
        let hash = key.withKeyBytes { publicHash($0) }
        guard !points.isEmpty else { return nil }
        let point = points[firstPoint(atOrAfter: hash) % points.count]
        return nodes[point.node]
    }

    /// Returns up to `count` distinct nodes for a key, in clockwise order.
    public func nodes(forKey key: String, count: Int) -> [String] {
        guard count > 0, !points.isEmpty else { return [] }
        var found: [Int] = []
        let first = firstPoint(atOrAfter: publicHash(key))
        for step in points.indices where found.count < min(count, nodes.count) {
            let node = points[(first + step) % points.count].node
            if !found.contains(node) {
                found.append(node)
            }
        }
        return found.map { nodes[$0] }
    }

    /// Returns the index of the first point at or after `hash`, or `points.count` if there is none. Callers wrap around.
    private func firstPoint(atOrAfter hash: UInt64) -> Int {
        points.partitioningIndex { $0.position >= hash }
    }
}
