internal import PeerCacheCore

/// Validates and indexes untrusted MessagePack input for the decoder. Time and memory are always linear in the input's length.
final class MessagePackSource {
    /// A single MessagePack item. For an array or a map, this is only its header.
    enum Item {
        case null
        case bool(Bool)
        case unsigned(UInt64)
        case negative(Int64)
        case float(Float)
        case double(Double)
        case text(Range<Int>)
        case binary(Range<Int>)
        /// An array, with the number of elements that follow.
        case array(Int)
        /// A map, with the number of key-value pairs that follow.
        case map(Int)
        /// An extension type, which this decoder does not interpret.
        case extensionType
    }

    struct Malformed: Error {
        let offset: Int
    }

    private let bytes: [UInt8]
    /// The start and end offsets of all non-empty arrays and maps, in order. They let the decoder skip a container without rescanning it.
    private var containers: [(start: Int, end: Int)] = []
    /// How deeply non-empty arrays and maps are nested.
    private(set) var depth = 0

    init(_ bytes: [UInt8]) throws {
        self.bytes = bytes
        var offset = 0
        var open: [(container: Int, remaining: Int)] = []
        repeat {
            let (item, next) = try item(at: offset)
            let elements = item.elements
            // Every element takes at least one byte, so a container cannot have more elements than there are bytes left.
            guard elements <= bytes.count - next, open.count <= Nesting.containersMax else {
                throw Malformed(offset: offset)
            }
            if elements > 0 {
                open.append((containers.count, elements))
                containers.append((offset, next))
                depth = max(depth, open.count)
            }
            offset = next
            while elements == 0, let last = open.last {
                open[open.count - 1].remaining -= 1
                if last.remaining > 1 {
                    break
                }
                containers[last.container].end = offset
                open.removeLast()
            }
        } while !open.isEmpty
        guard offset == bytes.count else {
            throw Malformed(offset: offset)
        }
    }

    /// Returns the item at `offset`, and the offset of the next item. After an array or map header, the next item is the first element.
    func item(at offset: Int) throws -> (item: Item, next: Int) {
        guard offset < bytes.count else {
            throw Malformed(offset: offset)
        }
        let tag = bytes[offset]
        let next = offset + 1
        switch tag {
        case ..<0x80:
            return (.unsigned(UInt64(tag)), next)
        case ..<0x90:
            return (.map(Int(tag & 0x0f)), next)
        case ..<0xa0:
            return (.array(Int(tag & 0x0f)), next)
        case ..<0xc0:
            return try range(next, count: Int(tag & 0x1f)) { .text($0) }
        case 0xc0:
            return (.null, next)
        case 0xc2, 0xc3:
            return (.bool(tag == 0xc3), next)
        case 0xc4...0xc6:
            return try range(next, lengthBytes: 1 << (tag - 0xc4)) { .binary($0) }
        case 0xc7...0xc9:
            return try range(next, lengthBytes: 1 << (tag - 0xc7), extraBytes: 1) { _ in .extensionType }
        case 0xca:
            return (.float(Float(bitPattern: UInt32(truncatingIfNeeded: try number(next, 4)))), next + 4)
        case 0xcb:
            return (.double(Double(bitPattern: try number(next, 8))), next + 8)
        case 0xcc...0xcf:
            let size = 1 << (tag - 0xcc)
            return (.unsigned(try number(next, size)), next + size)
        case 0xd0...0xd3:
            let size = 1 << (tag - 0xd0)
            let shift = 64 - 8 * size
            let value = Int64(bitPattern: try number(next, size) << shift) >> shift
            return (value < 0 ? .negative(value) : .unsigned(UInt64(value)), next + size)
        case 0xd4...0xd8:
            return try range(next, count: 1 + 1 << (tag - 0xd4)) { _ in .extensionType }
        case 0xd9...0xdb:
            return try range(next, lengthBytes: 1 << (tag - 0xd9)) { .text($0) }
        case 0xdc, 0xdd:
            let size = tag == 0xdc ? 2 : 4
            return (.array(Int(try number(next, size))), next + size)
        case 0xde, 0xdf:
            let size = tag == 0xde ? 2 : 4
            return (.map(Int(try number(next, size))), next + size)
        case 0xe0...:
            return (.negative(Int64(Int8(bitPattern: tag))), next)
        default:
            throw Malformed(offset: offset)
        }
    }

    /// Returns the end offset of the item at `offset`, including any nested elements.
    func end(of offset: Int) throws -> Int {
        let (item, next) = try item(at: offset)
        if item.elements == 0 {
            return next
        }
        let index = containers.partitioningIndex { $0.start >= offset }
        return index < containers.count ? containers[index].end : next
    }

    func text(_ range: Range<Int>) -> String? {
        String(validating: bytes[range], as: UTF8.self)
    }

    func binary(_ range: Range<Int>) -> ArraySlice<UInt8> {
        bytes[range]
    }

    private func number(_ offset: Int, _ size: Int) throws -> UInt64 {
        guard size <= bytes.count - offset else {
            throw Malformed(offset: offset)
        }
        var value: UInt64 = 0
        for index in offset..<offset + size {
            value = value << 8 | UInt64(bytes[index])
        }
        return value
    }

    private func range(_ start: Int, count: Int, _ item: (Range<Int>) -> Item) throws -> (Item, Int) {
        guard count <= bytes.count - start else {
            throw Malformed(offset: start)
        }
        return (item(start..<start + count), start + count)
    }

    private func range(_ start: Int, lengthBytes: Int, extraBytes: Int = 0, _ item: (Range<Int>) -> Item) throws -> (Item, Int) {
        try range(start + lengthBytes, count: Int(try number(start, lengthBytes)) + extraBytes, item)
    }
}

extension MessagePackSource.Item {
    /// The number of items that this item directly contains.
    fileprivate var elements: Int {
        switch self {
        case .array(let count):
            count
        case .map(let count):
            2 * count
        default:
            0
        }
    }
}
