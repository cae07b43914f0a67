internal import NIOCore
internal import NIOFoundationEssentialsCompat
internal import PeerCacheMessagePack

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// Encodes and decodes JSON without overflowing the stack on deeply nested values.
enum JSONCoding {
    static func encode(_ value: some Encodable) throws -> ByteBuffer {
        try CodingStack.encoding(value) { isDepthChecked in
            if !isDepthChecked {
                try Nesting.check(value)
            }
            let encoder = JSONEncoder()
            encoder.outputFormatting = .sortedKeys
            return ByteBuffer(data: try encoder.encode(value))
        }
    }

    static func decode<Value: Decodable>(_ type: Value.Type, from json: ByteBuffer) throws -> Value {
        try CodingStack.decoding(depth: CodingStack.depth(ofJSON: json)) { try JSONDecoder().decode(type, from: json) }
    }
}

extension CodingStack {
    /// Returns an upper bound for how deeply arrays and objects are nested in a JSON text.
    static func depth(ofJSON json: ByteBuffer) -> Int {
        json.withUnsafeReadableBytes { bytes in
            var depth = 0
            var deepest = 0
            var isInString = false
            var isEscaped = false
            for byte in bytes {
                // A zero byte indicates UTF-16 or UTF-32. `JSONDecoder` accepts both, but this scan cannot parse them, so assume the worst.
                if byte == 0 {
                    return .max
                }
                if isInString {
                    isInString = isEscaped || byte != UInt8(ascii: "\"")
                    isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
                    continue
                }
                switch byte {
                case UInt8(ascii: "\""):
                    isInString = true
                case UInt8(ascii: "["), UInt8(ascii: "{"):
                    depth += 1
                case UInt8(ascii: "]"), UInt8(ascii: "}"):
                    depth -= 1
                default:
                    break
                }
                deepest = max(deepest, depth)
            }
            return deepest
        }
    }
}
