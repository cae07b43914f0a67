/// What tells the values of one release from those of another, even if the cache keeps its version.
extension CacheDescriptor {
    /// The format of the values that are stored now. It is `nil` if they may not be dropped, or if no peer has announced it to this host.
    package var format: ValueFormat? {
        guard types.isDeclared else { return types.hostOptions?.format }
        guard isReloadable else { return nil }
        // An announcement reserves zero for an unknown format.
        let lifetime = ttl.map { TimeToLive(roundingUp: max(TimeSpan($0), .milliseconds(1))) }
        return ValueFormat(fieldsDigest: types.fieldsDigest, ttl: lifetime ?? .max)
    }

    /// The fingerprint that this peer writes into the tier's records. It includes the format, because a release that starts after its
    /// predecessor has stopped gets no announcement from it.
    package var recordFingerprint: UInt32 {
        guard let format, !hasNoTypes else { return typeFingerprint }
        let hash = publicHash("\(typeFingerprint) \(format.fieldsDigest) \(format.ttl.milliseconds)")
        // Every reader accepts zero.
        return max(1, UInt32(truncatingIfNeeded: hash))
    }
}
