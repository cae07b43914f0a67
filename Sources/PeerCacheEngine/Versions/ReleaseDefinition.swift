/// How one process defines a cache's values. ``ReleaseWatch`` compares these definitions to tell releases apart.
struct ReleaseDefinition: Equatable, Sendable {
    private let typeFingerprint: UInt32
    private let format: ValueFormat?
    /// The order does not matter.
    private let fields: Set<TypeFields>

    init(_ cache: UntypedCache) {
        typeFingerprint = cache.descriptor.typeFingerprint
        format = cache.descriptor.format
        fields = Set(cache.fields.definitions)
    }

    init(_ announced: WireCache) {
        typeFingerprint = announced.type
        format = announced.hostOptions.format
        fields = Set(announced.fields)
    }

    /// Returns the format, unless the definition has other types.
    func format(ofTypes fingerprint: UInt32) -> ValueFormat? {
        fingerprint == typeFingerprint ? format : nil
    }

    /// Whether the other definition says nothing that this one does not.
    func includes(_ other: ReleaseDefinition) -> Bool {
        typeFingerprint == other.typeFingerprint && format == other.format && fields.isSuperset(of: other.fields)
    }

    /// Whether values that were stored under the other definition may lack a field, or outlive this definition's `ttl`.
    func outdates(_ other: ReleaseDefinition) -> Bool {
        if hasOtherFields(than: other) {
            return true
        }
        guard typeFingerprint == other.typeFingerprint, let format, let otherFormat = other.format else { return false }
        return format.ttl < otherFormat.ttl
    }

    func hasOtherFields(than other: ReleaseDefinition) -> Bool {
        // Peers with other type names exchange no reloadable values at all.
        guard typeFingerprint == other.typeFingerprint else { return false }
        if let format, let otherFormat = other.format, format.fieldsDigest != otherFormat.fieldsDigest {
            return true
        }
        // A process may not have come across a type yet, so only the types that both know count.
        return other.fields.subtracting(fields).contains { unknown in fields.contains { $0.type == unknown.type } }
    }
}
