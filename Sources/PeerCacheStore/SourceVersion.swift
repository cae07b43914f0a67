/// The version that the data source assigned to a value or removal. Versioned caches store it big-endian in a value's first eight bytes.
/// The higher version wins regardless of stamps, so a value read from a lagging database replica cannot overwrite a newer cached entry.
package enum SourceVersion {
    package static let bytes = 8

    /// Returns the version at the start of `content`, or `nil` if the content is too short.
    package static func read(_ content: UnsafeRawBufferPointer) -> UInt64? {
        guard content.count >= bytes else { return nil }
        return UInt64(bigEndian: content.loadUnaligned(as: UInt64.self))
    }
}
