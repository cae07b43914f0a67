public import PeerCache
internal import PeerCacheEngine

extension CachePeer {
    /// Returns true for the first caller in the cluster that claims `name`, and false for all others until `duration` has passed.
    ///
    /// ```swift
    /// if try await process.peer.claim("report-\(day)", for: .hours(24)) { try await sendReport(day) }
    /// ```
    ///
    /// A claim survives deploys and the crash of one instance out of three or more, but it exists only in memory. It can be granted twice
    /// after several crashes, a long partition or a restart of all instances. It is not released if the caller fails or crashes.
    ///
    /// If the task is cancelled after the claim was written, the call still finishes. A `CancellationError` means that it claimed nothing.
    ///
    /// - Parameters:
    ///   - name: Identifies one run of the work, in at most 1,024 bytes of UTF-8.
    ///   - duration: How long the claim lasts, at least 100 ms. It can end up to 64 ms early.
    /// - Throws: A `PeerCacheError` if the cluster cannot decide, for example in the minority of a partition. Do not do the work then.
    public func claim(_ name: String, for duration: Duration) async throws -> Bool {
        try await claimWithToken(name, for: duration) != nil
    }

    /// Like ``claim(_:for:)``, but returns a fencing token if the claim is granted, and nil otherwise. A later claim of the same name gets
    /// a higher token.
    public func claimWithToken(_ name: String, for duration: Duration) async throws -> Int64? {
        let durationMin = Duration.milliseconds(100)
        guard duration >= durationMin else {
            throw PeerCacheError(.invalidConfiguration, "claim \"\(name)\": the duration is \(duration); use at least 100 ms")
        }
        let outcomes = leases.claims
        do {
            let deadline = try await PeerCacheError.converting { try await claimRecords.untyped.preconditions.prepareSteps() }
            let token = try await Deadline.limit(to: deadline) { try await acquireClaim(name, for: duration) }
            outcomes.add(token == nil ? .refused : .granted)
            return token
        } catch {
            outcomes.add(.failed)
            throw error
        }
    }

    private var claimRecords: Cache<String, LeaseRecord> { leaseCache("peercache.claims") }

    private func acquireClaim(_ name: String, for duration: Duration) async throws -> Int64? {
        let claimant = PeerRandom.number()
        var mayHaveWritten = false
        do {
            return try await storeClaim(name, for: duration, as: claimant, willWrite: { mayHaveWritten = true })
        } catch {
            guard mayHaveWritten, Task.isCancelled else { throw error }
        }
        // Giving up now could leave the name claimed although no caller does the work. An unstructured task ignores the cancellation.
        let completion = Task { try await self.storeClaim(name, for: duration, as: claimant, willWrite: {}) }
        do {
            return try await completion.value
        } catch {
            throw PeerCacheError(.indeterminate, "The claim was not acknowledged, but may have been stored.", underlying: error)
        }
    }

    private func storeClaim(_ name: String, for duration: Duration, as claimant: UInt64, willWrite: () -> Void) async throws -> Int64? {
        try await claimRecords.updateIdempotently(name, ttl: duration) { record -> LeaseChange<Int64?> in
            // Our own record means that an earlier attempt was stored but not acknowledged.
            guard record == nil || record?.claimant == claimant else {
                return .keep(nil)
            }
            let new = LeaseRecord(peer: id, claimant: claimant, token: cluster.fencingToken(above: record))
            willWrite()
            return .write(new, new.token)
        }
    }
}
