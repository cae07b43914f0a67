internal import Foundation

extension String {
    private static let uuidLength = 36
    private static let firstHyphenOffset = 8

    /// The text itself, and the text with its UUIDs in upper and in lower case.
    ///
    /// Swift prints a UUID in upper case and PostgreSQL in lower case, so a change feed invalidates both. Normalizing tags when they are
    /// hashed would instead change their hashes, which must match those of older peers.
    var uuidSpellings: [String] {
        let bytes = Array(utf8)
        var upper = bytes
        var lower = bytes
        for start in stride(from: 0, through: bytes.count - Self.uuidLength, by: 1) {
            guard bytes[start + Self.firstHyphenOffset] == UInt8(ascii: "-") else { continue }
            let range = start..<(start + Self.uuidLength)
            let candidate = String(decoding: bytes[range], as: UTF8.self)
            guard UUID(uuidString: candidate) != nil, candidate.utf8.allSatisfy(Unicode.ASCII.isASCII) else { continue }
            upper.replaceSubrange(range, with: candidate.uppercased().utf8)
            lower.replaceSubrange(range, with: candidate.lowercased().utf8)
        }
        let others = [upper, lower].filter { $0 != bytes }
        return [self] + others.map { String(decoding: $0, as: UTF8.self) }
    }
}
