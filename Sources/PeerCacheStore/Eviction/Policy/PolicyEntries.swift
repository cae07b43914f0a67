/// Gives an eviction policy access to entries that the store owns. Handle 0 means no entry.
///
/// The caller must hold the lock that protects the policy. The protocol has a getter and a setter for each field, instead of returning a
/// reference to the entry. That lets the store use atomics for the fields that lock-free readers can see.
package protocol PolicyEntries {
    /// Returns the 32 bits of the key's hash that the entry stores.
    func hash(_ handle: UInt32) -> UInt32
    /// Returns the bytes charged for the entry. If this changes while the entry is in a list, the store must call
    /// ``EvictionPolicy/replaced(_:costBefore:explicit:era:_:)``.
    func cost(_ handle: UInt32) -> Int
    func newer(_ handle: UInt32) -> UInt32
    func older(_ handle: UInt32) -> UInt32
    func setNewer(_ handle: UInt32, _ other: UInt32)
    func setOlder(_ handle: UInt32, _ other: UInt32)
    /// Returns the entry's state byte, which may contain other bits besides those of ``PolicyState``.
    func state(_ handle: UInt32) -> UInt8
    /// Replaces the bits selected by `mask`, and leaves the others unchanged.
    func setState(_ handle: UInt32, _ bits: UInt8, mask: UInt8)
    func era(_ handle: UInt32) -> UInt8
    func setEra(_ handle: UInt32, _ era: UInt8)
}

/// The bits of an entry's state byte that belong to the policies.
package enum PolicyState {
    /// The number of the entry's list, or 0 if it is in none.
    package static let queueMask: UInt8 = 0b0000_0011
    /// The number of hits, up to 3, since ``TinyLFU`` last requeued the entry.
    package static let frequencyMask: UInt8 = 0b0000_1100
    package static let frequencyShift: UInt8 = 2
    /// Set while an explicitly written entry is in TinyLFU's admission window. Such an entry bypasses the admission filter.
    package static let admitted: UInt8 = 0b0100_0000
    package static let all = queueMask | frequencyMask | admitted

    /// Returns an entry's state after a ``PolicyKind/tinyLFU`` hit. If the hit changes nothing, this returns `nil` and no lock is needed.
    package static func afterHit(_ state: UInt8) -> UInt8? {
        let isSaturated = (state & frequencyMask) == frequencyMask
        if isSaturated {
            return nil
        }
        return state &+ (1 << frequencyShift)
    }
}

extension PolicyEntries {
    func queue(_ handle: UInt32) -> UInt8 {
        state(handle) & PolicyState.queueMask
    }

    func setQueue(_ handle: UInt32, _ queue: UInt8) {
        setState(handle, queue, mask: PolicyState.queueMask)
    }

    func frequency(_ handle: UInt32) -> UInt8 {
        (state(handle) & PolicyState.frequencyMask) >> PolicyState.frequencyShift
    }

    func setFrequency(_ handle: UInt32, _ frequency: UInt8) {
        setState(handle, frequency << PolicyState.frequencyShift, mask: PolicyState.frequencyMask)
    }
}
