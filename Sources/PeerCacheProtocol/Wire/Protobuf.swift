internal import CPeerCacheProtobuf

// Small adapters between Swift and the types of protobuf-c.

/// Returns an empty message, created with its type's protobuf-c `init` function.
@inline(__always)
func empty<Message>(_ initialize: (UnsafeMutablePointer<Message>?) -> Void) -> Message {
    withUnsafeTemporaryAllocation(of: Message.self, capacity: 1) { message in
        initialize(message.baseAddress)
        return message[0]
    }
}

extension ProtobufCBinaryData {
    /// Wraps the bytes without copying them. This is safe because protobuf-c does not write through the pointer while packing.
    init(_ bytes: UnsafeRawBufferPointer) {
        self.init(len: bytes.count, data: UnsafeMutablePointer(mutating: bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)))
    }
}

extension UnsafeRawBufferPointer {
    /// The value of a bytes field that is not set.
    @inlinable package static var empty: Self { Self(start: nil, count: 0) }

    init(_ data: ProtobufCBinaryData) {
        self.init(start: data.len == 0 ? nil : data.data, count: data.data == nil ? 0 : data.len)
    }
}

extension UInt32 {
    /// The result of `self - 1`, or `nil` if that does not fit in a byte.
    var checkedDecrement: UInt8? { self == 0 ? nil : UInt8(exactly: self - 1) }
}
