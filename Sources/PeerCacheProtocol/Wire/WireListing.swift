internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore

/// The payload of a `listKeys` request and of its response.
package struct WireListing: Hashable, Sendable {
    /// In a request, the first bucket to list. In a response, the first bucket that was not listed, or ``BucketIndex/count`` at the end.
    package var next: Int
    /// In a request, the slots to list. An empty set means every slot that the receiver owns. In a response, the slots whose listing may be
    /// incomplete.
    package var slots: SlotSet
    /// The keys of a response, encoded as ``WireKeys``.
    package var keys: [UInt8]

    package init(next: Int, slots: SlotSet = SlotSet(), keys: [UInt8] = []) {
        self.next = next
        self.slots = slots
        self.keys = keys
    }

    package init(_ bytes: UnsafeRawBufferPointer) throws(WireError) {
        self = try PayloadDecoder.unpack(bytes, peercache__listing__init) { message throws(WireError) in
            guard message.next <= UInt32(BucketIndex.count) else { throw .undecodable }
            return WireListing(
                next: Int(message.next),
                slots: try PayloadDecoder.slots(message.slots),
                keys: Array(UnsafeRawBufferPointer(message.keys))
            )
        }
    }

    package var bytes: [UInt8] {
        PayloadEncoder.packed(peercache__listing__init) { message, arena in
            message.next = UInt32(clamping: next)
            message.slots = arena.data(slots.bytes)
            message.keys = arena.data(keys)
        }
    }
}
