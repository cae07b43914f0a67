/// The output buffer of the encoder, which writes primitive values in the MessagePack format (<https://msgpack.org>).
final class MessagePackBuffer {
    var bytes: [UInt8] = []

    func writeNil() {
        bytes.append(0xc0)
    }

    func write(_ value: Bool) {
        bytes.append(value ? 0xc3 : 0xc2)
    }

    /// Writes an integer in its shortest representation.
    func write(_ value: some FixedWidthInteger) {
        if value >= 0 {
            switch UInt64(truncatingIfNeeded: value) {
            case let value where value < 0x80:
                bytes.append(UInt8(value))
            case let value where value <= UInt8.max:
                append(0xcc, UInt8(value))
            case let value where value <= UInt16.max:
                append(0xcd, UInt16(value))
            case let value where value <= UInt32.max:
                append(0xce, UInt32(value))
            case let value:
                append(0xcf, value)
            }
        } else {
            switch Int64(truncatingIfNeeded: value) {
            case let value where value >= -32:
                bytes.append(UInt8(bitPattern: Int8(value)))
            case let value where value >= Int8.min:
                append(0xd0, Int8(value))
            case let value where value >= Int16.min:
                append(0xd1, Int16(value))
            case let value where value >= Int32.min:
                append(0xd2, Int32(value))
            case let value:
                append(0xd3, value)
            }
        }
    }

    func write(_ value: Float) {
        append(0xca, value.bitPattern)
    }

    func write(_ value: Double) {
        append(0xcb, value.bitPattern)
    }

    func write(_ value: String) {
        var value = value
        value.withUTF8 { text in
            switch text.count {
            case ..<32:
                bytes.append(0xa0 | UInt8(text.count))
            case ...Int(UInt8.max):
                append(0xd9, UInt8(text.count))
            case ...Int(UInt16.max):
                append(0xda, UInt16(text.count))
            default:
                append(0xdb, UInt32(clamping: text.count))
            }
            bytes.append(contentsOf: text)
        }
    }

    func write(binary value: some Collection<UInt8>) {
        switch value.count {
        case ...Int(UInt8.max):
            append(0xc4, UInt8(value.count))
        case ...Int(UInt16.max):
            append(0xc5, UInt16(value.count))
        default:
            append(0xc6, UInt32(clamping: value.count))
        }
        bytes.append(contentsOf: value)
    }

    private func append(_ tag: UInt8, _ value: some FixedWidthInteger) {
        bytes.append(tag)
        withUnsafeBytes(of: value.bigEndian) { bytes.append(contentsOf: $0) }
    }

    static func header(isMap: Bool, count: Int) -> [UInt8] {
        let count = UInt32(clamping: count)
        if count < 16 {
            return [(isMap ? 0x80 : 0x90) | UInt8(count)]
        }
        if count <= UInt16.max {
            return [isMap ? 0xde : 0xdc, UInt8(count >> 8), UInt8(truncatingIfNeeded: count)]
        }
        return [isMap ? 0xdf : 0xdd] + withUnsafeBytes(of: count.bigEndian) { Array($0) }
    }
}

/// `Codable` containers must have a method for each of ten integer types. This protocol lets one generic method satisfy all ten
/// requirements. The 128-bit types do not conform, because MessagePack cannot represent them.
protocol MessagePackInteger: FixedWidthInteger, Codable {}

extension Int: MessagePackInteger {}
extension Int8: MessagePackInteger {}
extension Int16: MessagePackInteger {}
extension Int32: MessagePackInteger {}
extension Int64: MessagePackInteger {}
extension UInt: MessagePackInteger {}
extension UInt8: MessagePackInteger {}
extension UInt16: MessagePackInteger {}
extension UInt32: MessagePackInteger {}
extension UInt64: MessagePackInteger {}
