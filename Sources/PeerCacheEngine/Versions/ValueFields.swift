/// Holds what this process announces about a cache's values: how it defines their types, and whether there are any such values.
///
/// Most definitions are known from the value type. Those behind an enum case, a subclass or a protocol are found only in a value, so the
/// first values that this process decodes are examined too.
package final class ValueFields: Sendable {
    private struct State {
        var definitions: [TypeFields] = []
        /// The types that a store's calls have named. Used only for lookups.
        var knownTypes: Set<ObjectIdentifier> = []
        var mayHaveValues = false
        var isChanged = false
    }

    private static let sampleCount = 8
    /// A larger value is examined only if it is the first, because that may take milliseconds.
    private static let sampleBytesMax = 16 * 1024

    private let isCompared: Bool
    private let remainingSamples: Atomic<Int>
    private let state: Lock<State>

    init(of cache: CacheDescriptor, isObserver: Bool) {
        // Cache-only values can neither take a version nor be dropped, so a difference would have no remedy.
        isCompared = cache.kind != .cacheOnly
        remainingSamples = Atomic(isCompared ? Self.sampleCount : 0)
        let definitions = isCompared ? Array(cache.types.fields.prefix(WireCache.fieldsMax)) : []
        state = Lock(State(definitions: definitions, mayHaveValues: cache.hasLoader && !isObserver))
    }

    package var definitions: [TypeFields] { state.withLock { $0.definitions } }

    /// Whether values may have been stored under this process's definition of the cache, by this process or by another.
    package var mayHaveValues: Bool { state.withLock { $0.mayHaveValues } }

    func noteValues() {
        state.withLock { state in
            guard !state.mayHaveValues else { return }
            state.mayHaveValues = true
            state.isChanged = true
        }
    }

    /// Examines a decoded value if it is one of the first. Later values cost one atomic load.
    package func sample(byteCount: Int, _ examine: () -> [TypeFields]) {
        guard remainingSamples.load(ordering: .relaxed) > 0 else { return }
        let isFirst = remainingSamples.subtract(1, ordering: .relaxed).oldValue == Self.sampleCount
        guard isFirst || byteCount <= Self.sampleBytesMax else { return }
        add(examine())
    }

    /// Adds the definitions of a type that a store's call has named. Concurrent calls for a new type each run `didAdd` before they return.
    package func learn(_ type: Any.Type, definitions: () -> [TypeFields], didAdd: () -> Void) {
        let id = ObjectIdentifier(type)
        guard isCompared, !state.withLock({ $0.knownTypes.contains(id) }) else { return }
        add(definitions())
        didAdd()
        state.withLock { _ = $0.knownTypes.insert(id) }
    }

    private func add(_ found: [TypeFields]) {
        state.withLock { state in
            for fields in found where state.definitions.count < WireCache.fieldsMax && !state.definitions.contains(fields) {
                state.definitions.append(fields)
                state.isChanged = true
            }
        }
    }

    /// Returns whether there is anything new to announce since the last call.
    package func takeChange() -> Bool {
        state.withLock { exchange(&$0.isChanged, with: false) }
    }
}
