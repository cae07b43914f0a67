internal import NIOCore

/// The arguments of one command, including its name at index 0. ``RespParser`` produces them as ranges of the received bytes.
package struct Arguments: Sendable {
    struct ByteRange: Sendable, Hashable {
        /// The offset from the reader index of `bytes`. It is negative if the argument was discarded.
        var start: Int
        var count: Int

        /// Returns the range of an argument that was too long to keep.
        static func discarded(count: Int) -> ByteRange {
            ByteRange(start: -1, count: count)
        }

        var isDiscarded: Bool { start < 0 }
    }

    /// The largest capacity of `ranges` that is kept for the next command.
    private static let reusedRangesMax = 1024
    /// The length of `Int64.min` in decimal.
    private static let integerBytesMax = 20

    var bytes = ByteBuffer()
    var ranges: [ByteRange] = []
    /// The reason why the parser discarded the whole command, if it did.
    package internal(set) var discardReason: DiscardReason?

    package enum DiscardReason: Sendable, Hashable {
        case tooManyArguments
        case tooLong
        case tooSlow
    }

    package init() {}

    package init(_ arguments: [[UInt8]]) {
        for argument in arguments {
            append(argument)
        }
    }

    mutating func append(_ argument: some Collection<UInt8>) {
        ranges.append(ByteRange(start: bytes.readableBytes, count: argument.count))
        bytes.writeBytes(argument)
    }

    mutating func removeAll() {
        bytes = ByteBuffer()
        ranges.removeAll(keepingCapacity: ranges.capacity <= Self.reusedRangesMax)
        discardReason = nil
    }

    package var count: Int { ranges.count }

    package func isDiscarded(_ index: Int) -> Bool {
        ranges[index].isDiscarded
    }

    /// Returns the length of an argument, even if it was discarded.
    package func byteCount(_ index: Int) -> Int {
        ranges[index].count
    }

    func withBytes<Result>(_ index: Int, _ body: (UnsafeRawBufferPointer) throws -> Result) rethrows -> Result {
        let range = ranges[index]
        return try bytes.withUnsafeReadableBytes { bytes in
            guard !range.isDiscarded else {
                return try body(UnsafeRawBufferPointer(start: nil, count: 0))
            }
            return try body(UnsafeRawBufferPointer(rebasing: bytes[range.start..<range.start + range.count]))
        }
    }

    package func array(_ index: Int) -> [UInt8] {
        withBytes(index) { Array($0) }
    }

    /// Returns an argument as a slice that shares storage with the input buffer.
    func buffer(_ index: Int) -> ByteBuffer {
        let range = ranges[index]
        guard !range.isDiscarded else { return ByteBuffer() }
        return bytes.getSlice(at: bytes.readerIndex + range.start, length: range.count) ?? ByteBuffer()
    }

    func text(_ index: Int) -> String {
        withBytes(index) { String(decoding: $0, as: UTF8.self) }
    }

    /// Returns whether an argument equals `word`, ignoring case. `word` must be uppercase.
    func has(_ word: StaticString, at index: Int) -> Bool {
        withBytes(index) { bytes in
            guard bytes.count == word.utf8CodeUnitCount else { return false }
            for (offset, byte) in bytes.enumerated() where ASCII.uppercased(byte) != word.utf8Start[offset] {
                return false
            }
            return true
        }
    }

    /// Parses an argument as an integer. Like Redis, this rejects a plus sign, spaces and leading zeros.
    func integer(_ index: Int) -> Int64? {
        withBytes(index) { Self.integer($0) }
    }

    static func integer(_ bytes: UnsafeRawBufferPointer) -> Int64? {
        guard 1...integerBytesMax ~= bytes.count else { return nil }
        let isNegative = bytes[0] == ASCII.minus
        let digits = bytes.dropFirst(isNegative ? 1 : 0)
        guard let first = digits.first else { return nil }
        if first == ASCII.zero, bytes.count > 1 {
            return nil
        }

        var number: Int64 = 0
        for byte in digits {
            guard ASCII.isDigit(byte) else { return nil }
            let digit = Int64(byte - ASCII.zero)
            // A negative number is accumulated below zero, because the magnitude of `Int64.min` does not fit.
            let signedDigit = isNegative ? -digit : digit
            let (product, productOverflows) = number.multipliedReportingOverflow(by: 10)
            let (sum, sumOverflows) = product.addingReportingOverflow(signedDigit)
            if productOverflows || sumOverflows {
                return nil
            }
            number = sum
        }
        return number
    }
}

extension ByteBuffer {
    /// Parses a value or an argument by the rules of ``Arguments/integer(_:)``.
    func parseInteger() throws(CommandError) -> Int64 {
        guard let number = withUnsafeReadableBytes({ Arguments.integer($0) }) else { throw .notInteger }
        return number
    }
}
