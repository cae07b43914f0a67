/// The output buffer of the encoder, which writes primitive values in the MessagePack format (<https://msgpack.org>).
final class MessagePackBuffer {
    var bytes: [UInt8] = []

    func writeNil() {
        append(.null)
    }

    func write(_ value: Bool) {
        append(value ? .true : .false)
    }

    /// Writes an integer in its shortest representation.
    func write(_ value: some FixedWidthInteger) {
        if value >= 0 {
            write(unsigned: UInt64(truncatingIfNeeded: value))
        } else {
            write(negative: Int64(truncatingIfNeeded: value))
        }
    }

    private func write(unsigned value: UInt64) {
        if value <= MessagePackFixFormat.positiveInteger.upperBound {
            bytes.append(UInt8(value))
        } else if value <= UInt8.max {
            append(.uint8, UInt8(value))
        } else if value <= UInt16.max {
            append(.uint16, UInt16(value))
        } else if value <= UInt32.max {
            append(.uint32, UInt32(value))
        } else {
            append(.uint64, value)
        }
    }

    private func write(negative value: Int64) {
        if value >= Int8(bitPattern: MessagePackFixFormat.negativeInteger.lowerBound) {
            bytes.append(UInt8(bitPattern: Int8(value)))
        } else if value >= Int8.min {
            append(.int8, Int8(value))
        } else if value >= Int16.min {
            append(.int16, Int16(value))
        } else if value >= Int32.min {
            append(.int32, Int32(value))
        } else {
            append(.int64, value)
        }
    }

    func write(_ value: Float) {
        append(.float32, value.bitPattern)
    }

    func write(_ value: Double) {
        append(.float64, value.bitPattern)
    }

    func write(_ value: String) {
        var value = value
        value.withUTF8 { text in
            if text.count < MessagePackFixFormat.string.count {
                bytes.append(MessagePackFixFormat.string.lowerBound + UInt8(text.count))
            } else if text.count <= UInt8.max {
                append(.str8, UInt8(text.count))
            } else if text.count <= UInt16.max {
                append(.str16, UInt16(text.count))
            } else {
                append(.str32, UInt32(clamping: text.count))
            }
            bytes.append(contentsOf: text)
        }
    }

    func write(binary value: some Collection<UInt8>) {
        let count = value.count
        if count <= UInt8.max {
            append(.bin8, UInt8(count))
        } else if count <= UInt16.max {
            append(.bin16, UInt16(count))
        } else {
            append(.bin32, UInt32(clamping: count))
        }
        bytes.append(contentsOf: value)
    }

    private func append(_ format: MessagePackFormat) {
        bytes.append(format.rawValue)
    }

    private func append(_ format: MessagePackFormat, _ value: some FixedWidthInteger) {
        append(format)
        withUnsafeBytes(of: value.bigEndian) { bytes.append(contentsOf: $0) }
    }

    // MARK: Containers

    // A container's header is inserted in front of its elements afterwards, because `Codable` does not announce how many there will be.

    func insertArrayHeader(count: Int, at offset: Int) {
        let header = Self.header(count: count, fix: MessagePackFixFormat.array, short: .array16, long: .array32)
        bytes.insert(contentsOf: header, at: offset)
    }

    func insertMapHeader(count: Int, at offset: Int) {
        let header = Self.header(count: count, fix: MessagePackFixFormat.map, short: .map16, long: .map32)
        bytes.insert(contentsOf: header, at: offset)
    }

    private static func header(count: Int, fix: ClosedRange<UInt8>, short: MessagePackFormat, long: MessagePackFormat) -> [UInt8] {
        if count < fix.count {
            return [fix.lowerBound + UInt8(count)]
        }
        if count <= UInt16.max {
            let highByte = UInt8(count >> 8)
            let lowByte = UInt8(truncatingIfNeeded: count)
            return [short.rawValue, highByte, lowByte]
        }
        let countBytes = withUnsafeBytes(of: UInt32(clamping: count).bigEndian) { Array($0) }
        return [long.rawValue] + countBytes
    }
}
