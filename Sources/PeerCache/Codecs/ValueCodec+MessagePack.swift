internal import NIOCore
internal import PeerCacheMessagePack

extension ValueCodec where Value: Codable {
    /// MessagePack: smaller than JSON, encoded and decoded in about half of its time, and read by libraries of most languages.
    ///
    /// Structures are maps with their keys as text, so fields may come and go as with JSON. `Data` and `[UInt8]` are binary, a `URL` is text, a `Date`
    /// the number of seconds since 2001 that `Codable` makes of it.
    public static var messagePack: ValueCodec {
        ValueCodec(
            name: "msgpack",
            encode: { ByteBuffer(bytes: try MessagePack.encode($0)) },
            decode: { try MessagePack.decode(Value.self, from: Array($0.readableBytesView)) })
    }
}
