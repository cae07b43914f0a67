/// Remembers where the last reads of some keys were answered, for `explain`: a fixed table, one word a key, newest wins.
package struct ReadTrail: Sendable {
    private final class Words: Sendable {
        static let count = 1024
        // Safe: the pointer never changes, the memory lives as long as this object, and all access to it is atomic.
        nonisolated(unsafe) let base: UnsafeMutablePointer<Atomic<UInt64>>

        init() {
            base = .allocate(capacity: Self.count)
            for index in 0..<Self.count { (base + index).initialize(to: Atomic(0)) }
        }

        deinit {
            base.deinitialize(count: Self.count)
            base.deallocate()
        }
    }
    private let words = Words()

    /// One store.
    /// - Parameter miss: why nothing was held.
    package func note(_ hash: UInt64, _ source: ValueSource, _ miss: WireMiss? = nil) {
        let code = miss.map { UInt64($0.rawValue) } ?? 0
        words.base[Int(hash & UInt64(Words.count - 1))].store(hash & ~63 | code << 3 | source.rawValue, ordering: .relaxed)
    }

    /// Nil: not read lately, or displaced by another key.
    package func last(_ hash: UInt64) -> ValueSource? {
        word(hash).flatMap { ValueSource(rawValue: $0 & 7) }
    }

    /// Why the last read of a key missed; nil: it did not, or is not remembered.
    package func lastMiss(_ hash: UInt64) -> WireMiss? {
        word(hash).flatMap { WireMiss(rawValue: UInt32($0 >> 3 & 7)) }
    }

    private func word(_ hash: UInt64) -> UInt64? {
        let word = words.base[Int(hash & UInt64(Words.count - 1))].load(ordering: .relaxed)
        return word != 0 && word & ~63 == hash & ~63 ? word : nil
    }

    /// Records a miss if an owner has responded without a value. Peers of earlier versions do not say why.
    package func note(_ hash: UInt64, ifMissed response: Response) {
        switch response {
        case .value, .unanswered: break
        case .absent(_, let miss), .noLoader(let miss), .load(_, _, let miss): note(hash, .absent, miss)
        default: note(hash, .absent)
        }
    }
}
