/// A dictionary that is sorted by key. State machines use it to stay deterministic, because the order of a `Dictionary` is random.
///
/// Keys and values are in separate arrays, so reading `values` copies nothing. Lookups take O(log n). Insertions and removals take O(n).
@usableFromInline
package struct SortedMap<Key: Comparable & Sendable, Value: Sendable>: Sequence, Sendable {
    @usableFromInline var keyStorage: [Key] = []
    @usableFromInline var valueStorage: [Value] = []

    @inlinable package init() {}

    @inlinable package var keys: [Key] { keyStorage }
    @inlinable package var values: [Value] { valueStorage }
    @inlinable package var count: Int { keyStorage.count }
    @inlinable package var isEmpty: Bool { keyStorage.isEmpty }

    @inlinable package func makeIterator() -> Zip2Sequence<[Key], [Value]>.Iterator {
        zip(keyStorage, valueStorage).makeIterator()
    }

    @inlinable package subscript(_ key: Key) -> Value? {
        get { index(of: key).map { valueStorage[$0] } }
        set {
            let index = position(of: key)
            let exists = index < keyStorage.count && keyStorage[index] == key
            switch (exists, newValue) {
            case (true, let value?):
                valueStorage[index] = value
            case (false, let value?):
                keyStorage.insert(key, at: index)
                valueStorage.insert(value, at: index)
            case (true, nil):
                keyStorage.remove(at: index)
                valueStorage.remove(at: index)
            case (false, nil):
                break
            }
        }
    }

    /// Changes the key's value in place. If the key is missing, `initial` is inserted first.
    @inlinable package mutating func change(_ key: Key, default initial: @autoclosure () -> Value, _ body: (inout Value) -> Void) {
        let index = position(of: key)
        if index == keyStorage.count || keyStorage[index] != key {
            keyStorage.insert(key, at: index)
            valueStorage.insert(initial(), at: index)
        }
        body(&valueStorage[index])
    }

    /// Changes a key's value in place, without copying it. Returns `nil` if the key is missing.
    @discardableResult
    @inlinable package mutating func change<Result>(_ key: Key, _ body: (inout Value) -> Result) -> Result? {
        guard let index = index(of: key) else { return nil }
        return body(&valueStorage[index])
    }

    @inlinable package func contains(_ key: Key) -> Bool {
        index(of: key) != nil
    }

    @inlinable func index(of key: Key) -> Int? {
        let index = position(of: key)
        guard index < keyStorage.count, keyStorage[index] == key else { return nil }
        return index
    }

    @inlinable package mutating func updateAll(_ change: (Key, inout Value) -> Void) {
        for index in keyStorage.indices {
            change(keyStorage[index], &valueStorage[index])
        }
    }

    @inlinable package mutating func removeAll(where shouldRemove: (Key, Value) -> Bool) {
        let retained = keyStorage.indices.filter { !shouldRemove(keyStorage[$0], valueStorage[$0]) }
        guard retained.count < keyStorage.count else { return }
        keyStorage = retained.map { keyStorage[$0] }
        valueStorage = retained.map { valueStorage[$0] }
    }

    /// Returns the index of the first key that is not less than `key`.
    @inlinable package func position(of key: Key) -> Int {
        keyStorage.partitioningIndex { $0 >= key }
    }
}
