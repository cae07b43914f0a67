/// Describes which entries of an input cache have changed.
package enum InputChange: Sendable {
    /// The keys with these hashes.
    case keys([UInt64])
    case tags([HashedTag])
    case all
}
