#if SwiftProtobuf
internal import NIOCore
public import SwiftProtobuf

extension ValueCodec where Value: SwiftProtobuf.Message {
    /// A codec that uses the binary encoding of a SwiftProtobuf message. Requires the `SwiftProtobuf` package trait.
    public static var protobuf: ValueCodec {
        ValueCodec(
            name: "protobuf:\(Value.protoMessageName)",
            encode: { ByteBuffer(bytes: try $0.serializedBytes() as [UInt8]) },
            decode: { try Value(serializedBytes: Array($0.readableBytesView)) }
        )
    }
}
#endif
