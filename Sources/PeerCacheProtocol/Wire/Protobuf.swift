internal import CPeerCacheProtobuf

// Small adapters between Swift and the types of protobuf-c.

/// The storage of a repeated message field, which is an array of pointers.
typealias RepeatedMessages<Message> = UnsafeMutablePointer<UnsafeMutablePointer<Message>?>?

/// Returns an empty message, created with its type's protobuf-c `init` function.
func empty<Message>(_ initialize: (UnsafeMutablePointer<Message>?) -> Void) -> Message {
    withUnsafeTemporaryAllocation(of: Message.self, capacity: 1) { message in
        initialize(message.baseAddress)
        return message[0]
    }
}

extension ProtobufCBinaryData {
    /// Wraps the bytes without copying them. This is safe because protobuf-c does not write through the pointer while packing.
    init(_ bytes: UnsafeRawBufferPointer) {
        let start = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
        self.init(len: bytes.count, data: UnsafeMutablePointer(mutating: start))
    }
}

extension UnsafeRawBufferPointer {
    /// The value of a bytes field that is not set.
    @inlinable package static var empty: Self { Self(start: nil, count: 0) }

    init(_ data: ProtobufCBinaryData) {
        if data.len > 0, let start = data.data {
            self.init(start: start, count: data.len)
        } else {
            self = .empty
        }
    }
}

/// A field that stores an enum's raw value plus one, because protobuf cannot distinguish zero from a field that is not set.
extension RawRepresentable where RawValue == UInt8 {
    /// Returns `nil` if the field is not set, or if this version does not know its value.
    init?(optionalField field: UInt32) {
        guard field > 0, let rawValue = UInt8(exactly: field - 1) else { return nil }
        self.init(rawValue: rawValue)
    }

    var optionalField: UInt32 { UInt32(rawValue) + 1 }
}
