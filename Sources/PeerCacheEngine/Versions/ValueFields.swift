/// Collects how this process defines the types in a cache's values, from the first values that it decodes.
///
/// Swift can list a type's properties only from a value, and a nil or an empty array hides its type. So several values are examined.
package final class ValueFields: Sendable {
    private struct State {
        var definitions: [TypeFields] = []
        var isChanged = false
    }

    private static let sampleCount = 8
    /// A larger value is examined only if it is the first, because that may take milliseconds.
    private static let sampleBytesMax = 16 * 1024

    private let remainingSamples: Atomic<Int>
    private let state = Lock(State())

    init(of cache: CacheDescriptor) {
        // Cache-only values cannot take a version, which is the remedy.
        remainingSamples = Atomic(cache.kind == .cacheOnly ? 0 : Self.sampleCount)
    }

    package var definitions: [TypeFields] { state.withLock { $0.definitions } }

    /// Examines a decoded value if it is one of the first. Later values cost one atomic load.
    package func sample(byteCount: Int, _ examine: () -> [TypeFields]) {
        guard remainingSamples.load(ordering: .relaxed) > 0 else { return }
        let isFirst = remainingSamples.subtract(1, ordering: .relaxed).oldValue == Self.sampleCount
        guard isFirst || byteCount <= Self.sampleBytesMax else { return }
        let found = examine()
        state.withLock { state in
            for fields in found where state.definitions.count < WireCache.fieldsMax && !state.definitions.contains(fields) {
                state.definitions.append(fields)
                state.isChanged = true
            }
        }
    }

    /// Returns whether there are new definitions since the last call.
    package func takeChange() -> Bool {
        state.withLock { exchange(&$0.isChanged, with: false) }
    }
}
