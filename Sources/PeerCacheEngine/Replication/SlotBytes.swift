/// A table of one atomic byte per slot, for state that requests read without a lock.
package final class SlotBytes: @unchecked Sendable {  // unchecked: the pointer never changes, and the bytes are atomic
    private let bytes: UnsafeMutablePointer<Atomic<UInt8>>

    package init(_ initialValue: UInt8) {
        bytes = .allocate(capacity: Slot.count)
        for index in 0..<Slot.count {
            (bytes + index).initialize(to: Atomic(initialValue))
        }
    }

    deinit {
        bytes.deinitialize(count: Slot.count)
        bytes.deallocate()
    }

    package subscript(_ slot: Slot) -> UInt8 {
        get { bytes[slot.index].load(ordering: .acquiring) }
        set { bytes[slot.index].store(newValue, ordering: .releasing) }
    }
}
