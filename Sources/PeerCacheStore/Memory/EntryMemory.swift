/// Resolves entry handles to addresses in the arena, for the index, the timer wheel and the eviction policies.
package struct EntryMemory: @unchecked Sendable {  // This is only an address. Its users hold the shard's lock.
    /// The base address of the arena. It corresponds to handle 0, which is never a valid entry.
    let base: UnsafeMutableRawPointer

    @inline(__always)
    subscript(handle: UInt32) -> EntryRef { EntryRef(address: base + Int(handle) &* 16) }
}

extension EntryMemory: PolicyEntries {
    @inline(__always) package func hash(_ handle: UInt32) -> UInt32 {
        self[handle].hash
    }

    @inline(__always) package func cost(_ handle: UInt32) -> Int {
        self[handle].charge(base)
    }

    @inline(__always) package func newer(_ handle: UInt32) -> UInt32 {
        self[handle].newer
    }

    @inline(__always) package func older(_ handle: UInt32) -> UInt32 {
        self[handle].older
    }

    @inline(__always) package func setNewer(_ handle: UInt32, _ other: UInt32) {
        self[handle].newer = other
    }

    @inline(__always) package func setOlder(_ handle: UInt32, _ other: UInt32) {
        self[handle].older = other
    }

    @inline(__always) package func state(_ handle: UInt32) -> UInt8 {
        self[handle].state.bits
    }

    @inline(__always) package func setState(_ handle: UInt32, _ bits: UInt8, mask: UInt8) {
        let entry = self[handle]
        entry.state = EntryRef.State(bits: entry.state.bits & ~mask | bits & mask)
    }

    @inline(__always) package func era(_ handle: UInt32) -> UInt8 {
        self[handle].era
    }

    @inline(__always) package func setEra(_ handle: UInt32, _ era: UInt8) {
        self[handle].era = era
    }
}
