/// Records where recent reads were served from, so that `explain` can report it. Each read is packed into one word of a fixed-size table,
/// and overwrites the record of any other key at the same position.
package struct ReadHistory: Sendable {
    private static let count = 1024
    private let words = AtomicWords(count: ReadHistory.count)

    /// Records the source of a read, and the reason if it missed. This costs one atomic store.
    package func record(_ hash: UInt64, _ source: ValueSource, _ miss: WireMiss? = nil) {
        let code = miss.map { UInt64($0.rawValue) } ?? 0
        words.base[Int(hash & UInt64(Self.count - 1))].store(hash & ~63 | code << 3 | source.rawValue, ordering: .relaxed)
    }

    /// Returns the source of the key's last read, or `nil` if none is recorded or another key has overwritten it.
    package func last(_ hash: UInt64) -> ValueSource? {
        word(hash).flatMap { ValueSource(rawValue: $0 & 7) }
    }

    /// Returns why the key's last read missed, or `nil` if it was a hit or is not recorded.
    package func lastMiss(_ hash: UInt64) -> WireMiss? {
        word(hash).flatMap { WireMiss(rawValue: UInt32($0 >> 3 & 7)) }
    }

    private func word(_ hash: UInt64) -> UInt64? {
        let word = words.base[Int(hash & UInt64(Self.count - 1))].load(ordering: .relaxed)
        return word != 0 && word & ~63 == hash & ~63 ? word : nil
    }

    /// Records a miss if an owner has responded without a value. Peers of earlier versions do not say why.
    package func record(_ hash: UInt64, ifMissed response: Response) {
        switch response {
        case .value, .unanswered:
            break
        case .absent(_, let miss, _), .noLoader(let miss), .load(_, _, let miss):
            record(hash, .absent, miss)
        default:
            record(hash, .absent)
        }
    }
}

/// A fixed-size array of atomic words, which are initially zero.
final class AtomicWords: Sendable {
    // This is safe because the pointer never changes, the memory lives as long as this object, and all access to it is atomic.
    nonisolated(unsafe) let base: UnsafeMutablePointer<Atomic<UInt64>>

    init(count: Int) {
        base = .allocate(capacity: count)
        for index in 0..<count {
            (base + index).initialize(to: Atomic(0))
        }
    }

    deinit {
        base.deallocate()
    }
}
