import PeerCache
import PeerCacheTesting

@testable import PeerCacheTestSupport

/// A random acyclic graph of caches with random options. The first caches load rows, and the others combine values of earlier caches.
struct RandomCacheGraph: Sendable {
    enum Feature: CaseIterable, Sendable {
        case refreshAt
        case staleFor
        case softTimeout
        case absentFor
        case ttlJitter
        case noNearCache
        case threeCopies
        case memoryMax
        case cacheOnly
        case audit
        case batch
        case getOrLoad
        case getMany
        case strict
        case tier
        case otherRegion
        case sourceVersions
        case replaces

        /// A strict cache cannot have inputs, and only rows are changed in the other region.
        var appliesToDerivedCaches: Bool { self != .strict && self != .otherRegion }
        var appliesToStrictCaches: Bool { self != .tier && self != .otherRegion }
    }

    /// Two features that meet in one cache, or across a dependency.
    enum Pair: Hashable, Sendable {
        case inOneCache(Feature, Feature)
        case acrossDependency(input: Feature, dependent: Feature)
    }

    struct Node: Sendable {
        let features: [Feature]
        /// The indices of the caches that this cache is built from.
        let inputs: [Int]

        private var preset: CacheOptions {
            if features.contains(.strict) {
                return .strict(ttl: RandomCacheGraph.ttl)
            }
            return features.contains(.cacheOnly) ? .cacheOnly(ttl: RandomCacheGraph.ttl) : .reloadable(ttl: RandomCacheGraph.ttl)
        }

        var options: CacheOptions {
            var options = preset.with(tier: false, acrossRegions: .nothing)
            for feature in features {
                switch feature {
                case .refreshAt:
                    options.refreshAt = 0.5
                case .staleFor:
                    options.staleFor = .seconds(86_400)
                case .softTimeout:
                    options.staleFor = .seconds(86_400)
                    options.softTimeout = .zero
                case .absentFor:
                    options.absentFor = .seconds(30)
                case .ttlJitter:
                    options.ttlJitter = 0.3
                case .noNearCache:
                    options.nearFor = .zero
                case .threeCopies:
                    options.copies = 3
                case .memoryMax:
                    options.memoryMax = .megabytes(2)
                case .audit:
                    options.audit = .every(.seconds(1), keys: 2)
                case .tier:
                    options.tier = true
                case .otherRegion:
                    options.acrossRegions = .removals
                case .cacheOnly, .strict, .batch, .getOrLoad, .getMany, .sourceVersions, .replaces:
                    break
                }
            }
            return options
        }
    }

    static let ttl = Duration.seconds(60)
    static let sources = 0..<2
    static let derived = 2..<5

    let nodes: [Node]

    /// The caches whose rows are also changed in another region.
    var sharedSources: [Int] { Self.sources.filter { nodes[$0].features.contains(.otherRegion) } }

    private init(using random: inout SeededRandom) {
        var nodes: [Node] = []
        for index in 0..<Self.derived.upperBound {
            var features = Feature.allCases.filter { _ in Bool.random(using: &random) }
            var inputs: [Int] = []
            if Self.derived.contains(index) {
                features = features.filter(\.appliesToDerivedCaches)
                let count = Int.random(in: 1...2, using: &random)
                inputs = Array((0..<index).shuffled(using: &random).prefix(count))
            } else if features.contains(.strict) {
                features = features.filter(\.appliesToStrictCaches)
            }
            nodes.append(Node(features: features, inputs: inputs))
        }
        self.nodes = nodes
    }

    /// Returns a few graphs that together contain every valid pair of features.
    static func coveringAllPairs(using random: inout SeededRandom) -> [RandomCacheGraph] {
        let source = Node(features: Feature.allCases.filter { $0 != .strict }, inputs: [])
        let strictSource = Node(features: Feature.allCases.filter(\.appliesToStrictCaches), inputs: [])
        let dependent = Node(features: Feature.allCases.filter(\.appliesToDerivedCaches), inputs: [0, 1])
        var missing = pairs(in: [source, strictSource, dependent])
        var graphs: [RandomCacheGraph] = []
        while !missing.isEmpty {
            let graph = RandomCacheGraph(using: &random)
            let remaining = missing.subtracting(pairs(in: graph.nodes))
            guard remaining.count <= missing.count / 3 else { continue }
            graphs.append(graph)
            missing = remaining
        }
        return graphs
    }

    private static func pairs(in nodes: [Node]) -> Set<Pair> {
        var found: Set<Pair> = []
        for node in nodes {
            let inputFeatures = node.inputs.flatMap { nodes[$0].features }
            for feature in node.features {
                found.formUnion(node.features.map { Pair.inOneCache(feature, $0) })
                found.formUnion(inputFeatures.map { Pair.acrossDependency(input: $0, dependent: feature) })
            }
        }
        return found
    }
}
