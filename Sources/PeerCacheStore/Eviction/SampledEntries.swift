internal import PeerCacheCore

/// The data of a sampled key that all three models share.
struct SampledKey {
    var hash: UInt32
    var cost: UInt32 = 0
    var expiry = Tick(0)
    /// The next key in the collision chain or the free list.
    var next: UInt16
    var expires = false
}

/// A key's links and state in the eviction lists of one model.
struct SampledLink {
    var newer: UInt16 = 0
    var older: UInt16 = 0
    var state: UInt8 = 0
}

/// Gives an eviction policy access to the keys of one model. Handle 0 means no entry.
struct SampledEntries: PolicyEntries {
    let keys: UnsafeMutablePointer<SampledKey>
    let links: UnsafeMutablePointer<SampledLink>

    func hash(_ handle: UInt32) -> UInt32 {
        keys[Int(handle)].hash
    }

    func cost(_ handle: UInt32) -> Int {
        Int(keys[Int(handle)].cost)
    }

    func newer(_ handle: UInt32) -> UInt32 {
        UInt32(links[Int(handle)].newer)
    }

    func older(_ handle: UInt32) -> UInt32 {
        UInt32(links[Int(handle)].older)
    }

    func setNewer(_ handle: UInt32, _ other: UInt32) {
        links[Int(handle)].newer = UInt16(truncatingIfNeeded: other)
    }

    func setOlder(_ handle: UInt32, _ other: UInt32) {
        links[Int(handle)].older = UInt16(truncatingIfNeeded: other)
    }

    func state(_ handle: UInt32) -> UInt8 {
        links[Int(handle)].state
    }

    func setState(_ handle: UInt32, _ bits: UInt8, mask: UInt8) {
        let otherBits = links[Int(handle)].state & ~mask
        links[Int(handle)].state = otherBits | (bits & mask)
    }

    func era(_ handle: UInt32) -> UInt8 {
        0
    }

    func setEra(_ handle: UInt32, _ era: UInt8) {}
}
