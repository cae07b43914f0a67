package import NIOCore

/// Encodes replies into a buffer in the client's protocol version.
package struct ReplyWriter: Sendable {
    /// The maximum size of a header, which consists of a type byte, up to 20 characters for the number, and CRLF.
    private static let headerBytesMax = 23

    package var buffer = ByteBuffer()

    package init() {}

    package mutating func write(_ reply: Reply, _ version: RespVersion) {
        switch (reply, version) {
        case (.status(let text), _):
            writeLine(RespType.simpleString, text)
        case (.error(let text), _):
            writeLine(RespType.error, text)
        case (.integer(let number), _):
            writeHeader(RespType.integer, number)
        case (.bytes(let bytes), _):
            bytes.withUnsafeReadableBytes { write($0) }
        case (.text(let text), .two), (.decimal(let text), .two):
            write(.string(text), version)
        case (.text(let text), .three):
            writeVerbatimString(text)
        case (.decimal(let text), .three):
            writeLine(RespType.double, text)
        case (.null, _), (.nullList, .three):
            writeNull(version)
        case (.nullList, .two):
            buffer.writeStaticString("*-1\r\n")
        case (.list(let items), _), (.set(let items), .two), (.map(let items), .two), (.pairs(let items), .two):
            writeListHeader(items.count)
            writeEach(items, version)
        case (.set(let items), .three):
            writeHeader(RespType.set, Int64(items.count))
            writeEach(items, version)
        case (.map(let items), .three):
            writeHeader(RespType.map, Int64(items.count / 2))
            writeEach(items, version)
        case (.pairs(let items), .three):
            writePairs(items)
        }
    }

    private mutating func writeEach(_ items: [Reply], _ version: RespVersion) {
        for item in items {
            write(item, version)
        }
    }

    /// Writes alternating keys and values as a RESP3 list of two-element lists.
    private mutating func writePairs(_ items: [Reply]) {
        writeListHeader(items.count / 2)
        for (index, item) in items.enumerated() {
            if index.isMultiple(of: 2) {
                writeListHeader(2)
            }
            write(item, .three)
        }
    }

    private mutating func writeVerbatimString(_ text: String) {
        let format: StaticString = "txt:"
        writeHeader(RespType.verbatimString, Int64(format.utf8CodeUnitCount + text.utf8.count))
        buffer.writeStaticString(format)
        buffer.writeString(text)
        buffer.writeStaticString("\r\n")
    }

    package mutating func writeNull(_ version: RespVersion) {
        if version == .three {
            buffer.writeStaticString("_\r\n")
        } else {
            buffer.writeStaticString("$-1\r\n")
        }
    }

    package mutating func writeListHeader(_ count: Int) {
        writeHeader(RespType.array, Int64(count))
    }

    /// Begins a bulk string whose bytes are sent separately. ``writeLineEnd()`` ends it.
    mutating func writeBulkHeader(_ count: Int) {
        writeHeader(RespType.bulkString, Int64(count))
    }

    mutating func writeLineEnd() {
        buffer.writeStaticString("\r\n")
    }

    /// Writes a bulk string.
    package mutating func write(_ bytes: UnsafeRawBufferPointer) {
        let sizeMax = Self.headerBytesMax + bytes.count + ASCII.crlfBytes
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: sizeMax) { target in
            let headerEnd = Self.encodeHeader(RespType.bulkString, Int64(bytes.count), into: target)
            if let source = bytes.baseAddress, let destination = target.baseAddress {
                (destination + headerEnd).copyMemory(from: source, byteCount: bytes.count)
            }
            return Self.endLine(in: target, at: headerEnd + bytes.count)
        }
    }

    private mutating func writeHeader(_ typeByte: UInt8, _ number: Int64) {
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: Self.headerBytesMax) { Self.encodeHeader(typeByte, number, into: $0) }
    }

    /// Writes a type byte, a number and CRLF. Returns the number of bytes written.
    private static func encodeHeader(_ typeByte: UInt8, _ number: Int64, into target: UnsafeMutableRawBufferPointer) -> Int {
        target[0] = typeByte
        var digitsStart = 1
        if number < 0 {
            target[1] = ASCII.minus
            digitsStart += 1
        }

        // The digits are written backwards, starting with the least significant one.
        var rest = number.magnitude
        let digitsEnd = digitsStart + digitCount(of: rest)
        var index = digitsEnd
        repeat {
            index -= 1
            target[index] = ASCII.zero + UInt8(truncatingIfNeeded: rest % 10)
            rest /= 10
        } while rest > 0

        return endLine(in: target, at: digitsEnd)
    }

    private static func digitCount(of number: UInt64) -> Int {
        var count = 1
        var rest = number
        while rest >= 10 {
            rest /= 10
            count += 1
        }
        return count
    }

    /// Writes CRLF at `offset`, and returns the offset that follows it.
    private static func endLine(in target: UnsafeMutableRawBufferPointer, at offset: Int) -> Int {
        target[offset] = ASCII.carriageReturn
        target[offset + 1] = ASCII.lineFeed
        return offset + ASCII.crlfBytes
    }

    /// Writes a single-line reply. The text may echo client input, so control characters that could end the line are replaced with spaces.
    private mutating func writeLine(_ typeByte: UInt8, _ text: String) {
        var text = text
        text.withUTF8 { text in
            let textEnd = 1 + text.count
            _ = buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: textEnd + ASCII.crlfBytes) { target in
                target[0] = typeByte
                for index in text.indices {
                    target[index + 1] = max(ASCII.space, text[index])
                }
                return Self.endLine(in: target, at: textEnd)
            }
        }
    }
}
