/// The action that an update has decided to take on a key.
package enum UpdateAction: Sendable {
    case keep
    /// - Parameter preserving: The attributes that the new value inherits from the stored one.
    case write(Content, preserving: PreservedAttributes = [])

    package struct PreservedAttributes: OptionSet, Sendable {
        package let rawValue: UInt8

        /// The new value expires when the stored value would have expired. The new value's own TTL is ignored.
        package static let expiry = PreservedAttributes(rawValue: 1)
        package static let tags = PreservedAttributes(rawValue: 2)

        package init(rawValue: UInt8) {
            self.rawValue = rawValue
        }
    }
}
