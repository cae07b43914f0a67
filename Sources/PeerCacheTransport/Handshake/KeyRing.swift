/// A peer's secrets. The peer dials with `current` and accepts connections that use any of its secrets. Several secrets are needed only
/// during a rotation. First all peers accept the new secret, then they make it current, and finally they drop the old secret.
package struct KeyRing: Sendable, Redacted {
    package static let acceptingMax = 3
    package let current: ClusterSecret
    package let accepting: [ClusterSecret]

    /// - Parameter accepting: Up to three secrets, in any order. They may include `current`, but do not have to.
    /// - Throws: ``SecurityConfigurationError`` if there are more than three.
    package init(current: ClusterSecret, accepting: [ClusterSecret] = []) throws(SecurityConfigurationError) {
        guard accepting.count <= Self.acceptingMax else {
            throw SecurityConfigurationError(
                message:
                    "security: \(accepting.count) secrets are accepted in addition to the current one; the limit is \(Self.acceptingMax)"
            )
        }
        self.current = current
        self.accepting = accepting
    }
}
