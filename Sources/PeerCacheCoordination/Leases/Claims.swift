public import PeerCache
internal import PeerCacheEngine

extension CachePeer {
    /// Returns true for the first caller in the cluster that claims `name`, and false for all others until `duration` has passed.
    ///
    /// ```swift
    /// if try await peer.claim("report-\(day)", for: .hours(24)) { try await sendReport(day) }
    /// ```
    ///
    /// A claim survives deploys and the crash of one instance, but it exists only in memory. It can be granted twice after several crashes,
    /// a long partition or a restart of all instances. It is not released if the caller fails or crashes.
    ///
    /// - Parameters:
    ///   - name: Identifies one run of the work, in at most 1,024 bytes of UTF-8.
    ///   - duration: How long the claim lasts, at least 100 ms. It can end up to 64 ms early.
    /// - Throws: A `PeerCacheError` if the cluster cannot decide, for example in the minority of a partition. Do not do the work then.
    public func claim(_ name: String, for duration: Duration) async throws -> Bool { try await claimWithToken(name, for: duration) != nil }

    /// Like ``claim(_:for:)``, but returns a fencing token if the claim is granted, and nil otherwise. A later claim of the same name gets
    /// a higher token.
    public func claimWithToken(_ name: String, for duration: Duration) async throws -> Int64? {
        guard duration >= .milliseconds(100) else {
            throw PeerCacheError(.invalidConfiguration, "claim \"\(name)\": the duration is \(duration); use at least 100 ms")
        }
        let outcomes = leases.claims, claims = leaseCache("peercache.claims"), claimant = UInt64.random(in: .min ... .max)
        do {
            let token: Int64? = try await claims.updateIdempotently(name, ttl: duration) { record in
                try cluster.checkMayAcquireLeases()
                // Our own record means that an earlier attempt was stored but not acknowledged.
                guard record == nil || record?.claimant == claimant else { return .keep(nil) }
                let new = LeaseRecord(peer: id, claimant: claimant, token: cluster.fencingToken(above: record))
                return .write(new, new.token)
            }
            outcomes.add(token == nil ? .refused : .granted)
            return token
        } catch {
            outcomes.add(.failed)
            throw error
        }
    }
}
