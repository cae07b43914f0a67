package import NIOCore

/// The protocol version that a client has selected with `HELLO`.
package enum RespVersion: Int, Sendable {
    case two = 2
    case three = 3
}

/// Encodes replies into a buffer in the client's protocol version.
package struct ReplyWriter: Sendable {
    package var buffer = ByteBuffer()

    package init() {}

    package mutating func write(_ reply: Reply, _ version: RespVersion) {
        switch reply {
        case .status(let text):
            writeLine(0x2B, text)
        case .error(let text):
            writeLine(0x2D, text)
        case .integer(let number):
            writeHeader(0x3A, number)
        case .bytes(let bytes):
            bytes.withUnsafeReadableBytes { write($0) }
        case .text(let text):
            if version == .three {
                writeHeader(0x3D, Int64(text.utf8.count + 4))
                buffer.writeStaticString("txt:")
                buffer.writeString(text)
                buffer.writeStaticString("\r\n")
            } else {
                write(.string(text), version)
            }
        case .decimal(let text):
            if version == .three {
                writeLine(0x2C, text)
            } else {
                write(.string(text), version)
            }
        case .null:
            writeNull(version)
        case .nullList:
            if version == .three {
                writeNull(version)
            } else {
                buffer.writeStaticString("*-1\r\n")
            }
        case .list(let items):
            writeListHeader(items.count)
            for item in items {
                write(item, version)
            }
        case .set(let items):
            writeHeader(version == .three ? 0x7E : 0x2A, Int64(items.count))
            for item in items {
                write(item, version)
            }
        case .map(let items):
            if version == .three {
                writeHeader(0x25, Int64(items.count / 2))
            } else {
                writeListHeader(items.count)
            }
            for item in items {
                write(item, version)
            }
        case .pairs(let items):
            writeListHeader(version == .three ? items.count / 2 : items.count)
            for (index, item) in items.enumerated() {
                if version == .three, index % 2 == 0 {
                    writeListHeader(2)
                }
                write(item, version)
            }
        }
    }

    package mutating func writeNull(_ version: RespVersion) {
        if version == .three {
            buffer.writeStaticString("_\r\n")
        } else {
            buffer.writeStaticString("$-1\r\n")
        }
    }

    package mutating func writeListHeader(_ count: Int) {
        writeHeader(0x2A, Int64(count))
    }

    package mutating func write(_ bytes: UnsafeRawBufferPointer) {
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: bytes.count + 24) { target in
            var end = Self.encodeHeader(0x24, Int64(bytes.count), into: target)
            if let start = bytes.baseAddress, let to = target.baseAddress {
                (to + end).copyMemory(from: start, byteCount: bytes.count)
            }
            end += bytes.count
            target[end] = 0x0D
            target[end + 1] = 0x0A
            return end + 2
        }
    }

    private mutating func writeHeader(_ typeByte: UInt8, _ number: Int64) {
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: 24) { Self.encodeHeader(typeByte, number, into: $0) }
    }

    /// Writes a type byte, a number and CRLF. Returns the number of bytes written, which is at most 23.
    private static func encodeHeader(_ typeByte: UInt8, _ number: Int64, into target: UnsafeMutableRawBufferPointer) -> Int {
        var rest = number.magnitude
        var digits = 1
        var scale = rest
        while scale >= 10 {
            scale /= 10
            digits += 1
        }
        target[0] = typeByte
        if number < 0 {
            target[1] = 0x2D
        }
        let end = digits + (number < 0 ? 2 : 1)
        var index = end
        repeat {
            index -= 1
            target[index] = 0x30 + UInt8(truncatingIfNeeded: rest % 10)
            rest /= 10
        } while rest > 0
        target[end] = 0x0D
        target[end + 1] = 0x0A
        return end + 2
    }

    /// Writes a single-line reply. The text may echo client input, so control characters that could end the line are replaced with spaces.
    private mutating func writeLine(_ typeByte: UInt8, _ text: String) {
        var text = text
        text.withUTF8 { text in
            _ = buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: text.count + 3) { target in
                target[0] = typeByte
                for index in text.indices {
                    target[index + 1] = max(0x20, text[index])
                }
                target[text.count + 1] = 0x0D
                target[text.count + 2] = 0x0A
                return text.count + 3
            }
        }
    }
}
