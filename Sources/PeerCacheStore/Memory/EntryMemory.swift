/// Resolves entry handles to addresses in the arena, for the index, the timer wheel and the eviction policies.
package struct EntryMemory: @unchecked Sendable {  // This is only an address. Its users hold the shard's lock.
    /// The base address of the arena. It corresponds to handle 0, which is never a valid entry.
    let base: UnsafeMutableRawPointer

    /// Headers are aligned to 16 bytes, so a handle counts in that unit. A slab item counts in units that are half as large.
    private static let handleUnitBytes = 16
    private static let itemsPerHandle: UInt32 = 2

    subscript(handle: UInt32) -> EntryRef { EntryRef(address: base + Self.offset(of: handle)) }

    /// Returns the position of an entry's header in the arena.
    static func offset(of handle: UInt32) -> Int {
        Int(handle) &* handleUnitBytes
    }

    static func handle(ofItem item: UInt32) -> UInt32 {
        item / itemsPerHandle
    }

    static func item(ofHandle handle: UInt32) -> UInt32 {
        handle &* itemsPerHandle
    }
}

extension EntryMemory: PolicyEntries {
    package func hash(_ handle: UInt32) -> UInt32 {
        self[handle].hash
    }

    package func cost(_ handle: UInt32) -> Int {
        self[handle].charge(base)
    }

    package func newer(_ handle: UInt32) -> UInt32 {
        self[handle].newer
    }

    package func older(_ handle: UInt32) -> UInt32 {
        self[handle].older
    }

    package func setNewer(_ handle: UInt32, _ other: UInt32) {
        self[handle].newer = other
    }

    package func setOlder(_ handle: UInt32, _ other: UInt32) {
        self[handle].older = other
    }

    package func state(_ handle: UInt32) -> UInt8 {
        self[handle].state.bits
    }

    package func setState(_ handle: UInt32, _ bits: UInt8, mask: UInt8) {
        let entry = self[handle]
        let otherBits = entry.state.bits & ~mask
        entry.state = EntryRef.State(bits: otherBits | (bits & mask))
    }

    package func era(_ handle: UInt32) -> UInt8 {
        self[handle].era
    }

    package func setEra(_ handle: UInt32, _ era: UInt8) {
        self[handle].era = era
    }
}
