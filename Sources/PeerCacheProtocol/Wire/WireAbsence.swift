/// Encodes a cached absence as a removal with a one-byte payload, and with its TTL and its tags in fields of their own.
///
/// Decoders ignore the ordinary TTL field, because a peer of 0.7.0 sends zero there if the absence has tags.
package enum WireAbsence {
    package static let value: [UInt8] = [1]

    /// Whether a removal with this payload is a cached absence.
    package static func isAbsence(by value: UnsafeRawBufferPointer) -> Bool {
        value.count == 1
    }
}
