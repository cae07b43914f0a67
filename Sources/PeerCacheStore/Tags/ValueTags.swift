/// The encoded tags of a value, for storing and sending. Each tag takes eight little-endian bytes, and the tags are in ascending order.
///
/// An entry has only four bits for the length of this list, so it supports only 16 lengths: 0, 1, 2, 3, 4, 6, 8, 12, … 192. The list is
/// padded to the next supported length by repeating its last tag.
package struct ValueTags: Hashable, Sendable {
    package static let countMax = 192
    package static let tagBytes = 8
    package static let empty = ValueTags()
    /// Marks a loaded value that has more than ``countMax`` tags. Such a value is never stored.
    package static let tooMany = ValueTags(CollectionOfOne(.wildcard))
    /// Stands in for tags that are not known. Every tag removal in the cache matches it.
    package static let unknown = ValueTags(CollectionOfOne(.wildcard))

    package let bytes: [UInt8]

    private init() {
        bytes = []
    }

    /// Creates a list without duplicates. The result is ``tooMany`` if there are more than ``countMax`` distinct tags.
    package init(_ tags: some Sequence<HashedTag>) {
        var sorted = Set(tags).sorted()
        if sorted.count > Self.countMax {
            sorted = [.wildcard]
        }
        if let last = sorted.last {
            let padding = Self.paddedLength(sorted.count) - sorted.count
            sorted += repeatElement(last, count: padding)
        }
        bytes = sorted.map(\.rawValue.littleEndian).withUnsafeBytes { Array($0) }
    }

    /// Copies a list from the store or from another peer. Returns nil if it is malformed.
    package init?(_ bytes: UnsafeRawBufferPointer) {
        guard Self.isValid(bytes) else { return nil }
        self.bytes = bytes.isEmpty ? [] : Array(bytes)
    }

    package var isEmpty: Bool { bytes.isEmpty }

    package var tags: [HashedTag] {
        var tags: [HashedTag] = []
        bytes.withUnsafeBytes { bytes in
            for offset in stride(from: 0, to: bytes.count, by: Self.tagBytes) {
                let tag = Self.tag(in: bytes, at: offset)
                if tag != tags.last {  // Skip the padding.
                    tags.append(tag)
                }
            }
        }
        return tags
    }

    package var count: Int { tags.count }

    package static func isValid(_ bytes: UnsafeRawBufferPointer) -> Bool {
        bytes.isEmpty || bytes.count == paddedLength(bytes.count / tagBytes) * tagBytes
    }

    static func contains(_ bytes: UnsafeRawBufferPointer, where predicate: (HashedTag) -> Bool) -> Bool {
        var offset = 0
        while offset + tagBytes <= bytes.count {
            if predicate(tag(in: bytes, at: offset)) {
                return true
            }
            offset += tagBytes
        }
        return false
    }

    private static func tag(in bytes: UnsafeRawBufferPointer, at offset: Int) -> HashedTag {
        let word = bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
        return HashedTag(rawValue: UInt64(littleEndian: word))
    }

    // MARK: Length codes

    static let codeMax: UInt32 = 0b1111

    private static func paddedLength(_ count: Int) -> Int {
        length(ofCode: code(forLength: count))
    }

    /// Decodes a four-bit length code. The result is the number of tags in the list, including its padding.
    static func length(ofCode code: UInt32) -> Int {
        if code < 2 {
            return Int(code)
        }
        // Even codes stand for 2, 4, 8 and so on. Odd codes stand for 3, 6, 12 and so on.
        let base: UInt32 = code.isMultiple(of: 2) ? 2 : 3
        let doublings = code / 2 &- 1
        return Int(base &<< doublings)
    }

    /// Returns the four-bit code of the shortest supported length that can hold `length` tags. If none can, returns the highest code.
    static func code(forLength length: Int) -> UInt32 {
        var code: UInt32 = 0
        while code < codeMax, Self.length(ofCode: code) < length {
            code &+= 1
        }
        return code
    }
}

extension EntryInfo {
    /// The length of the tags, which are stored before the value.
    package var tagBytes: Int { Int(tagCount) * ValueTags.tagBytes }

    /// Splits an entry's content into its tags and its value.
    package func split(_ content: UnsafeRawBufferPointer) -> (tags: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
        let end = min(tagBytes, content.count)
        return (UnsafeRawBufferPointer(rebasing: content[..<end]), UnsafeRawBufferPointer(rebasing: content[end...]))
    }

    /// Returns the range of the value within the entry's content. If `withTags` is set, the range also covers the tags before the value.
    func range(withTags: Bool) -> Range<Int> {
        let start = withTags ? 0 : tagBytes
        return start..<(tagBytes + valueBytes)
    }
}
