internal import NIOCore

/// A decoded hash, set or sorted set that commands read and modify. The members of a set are stored as field names.
struct HashValue: Sendable {
    struct Field: Sendable {
        let name: ByteBuffer
        var value: ByteBuffer

        /// The name and the value, as two elements of a reply.
        var replies: [Reply] { [.bytes(name), .bytes(value)] }
    }

    /// Up to this many lookups, searching the fields costs less than building the index.
    private static let linearSearchesMax = 8

    private let kind: CollectionType
    /// The fields in insertion order.
    private(set) var fields: [Field] = []
    private(set) var isChanged = false
    /// Maps each name to its position in `fields`. Only ``buildIndex()`` creates this index, because it costs more than a few searches.
    private var indexByName: [ByteBuffer: Int] = [:]

    /// Decodes a stored value. A missing value produces an empty collection.
    init(_ value: ByteBuffer?, _ kind: CollectionType = .hash) throws(CommandError) {
        self.kind = kind
        let elements = try kind.elements(of: value)
        guard elements.count % 2 == 0 else { throw .wrongType }
        fields = stride(from: 0, to: elements.count, by: 2).map { Field(name: elements[$0], value: elements[$0 + 1]) }
    }

    var bytes: ByteBuffer { kind.value(of: fields.flatMap { [$0.name, $0.value] }) }

    var nameReplies: [Reply] { fields.map { .bytes($0.name) } }

    subscript(_ name: ByteBuffer) -> ByteBuffer? {
        if indexByName.isEmpty {
            return fields.first { $0.name == name }?.value
        }
        guard let position = indexByName[name] else { return nil }
        return fields[position].value
    }

    /// Builds the name index if `count` lookups make that worthwhile.
    mutating func prepareForLookups(count: Int) {
        if count > Self.linearSearchesMax {
            buildIndex()
        }
    }

    private mutating func buildIndex() {
        guard indexByName.isEmpty else { return }
        for (position, field) in fields.enumerated() {
            indexByName[field.name] = position
        }
    }

    /// Sets a field and returns whether it is new.
    mutating func set(_ name: ByteBuffer, _ value: ByteBuffer) -> Bool {
        isChanged = true
        buildIndex()
        if let position = indexByName[name] {
            fields[position].value = value
            return false
        }
        indexByName[name] = fields.count
        fields.append(Field(name: name, value: value))
        return true
    }

    /// Removes the named fields and returns how many existed.
    mutating func remove(_ names: Set<ByteBuffer>) -> Int {
        let rest = fields.filter { !names.contains($0.name) }
        let removed = fields.count - rest.count
        if removed == 0 {
            return 0
        }
        fields = rest
        indexByName = [:]
        isChanged = true
        return removed
    }
}
