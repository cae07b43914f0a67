/// Explains why an owner has not served a request.
extension PrimaryBackupCache {
    /// Returns a failed attempt for a key that this peer owns but cannot serve right now. The caller retries if a takeover is running or
    /// the ownership lease has lapsed. The caller does not retry if this peer has not joined its cluster yet, because `prepare` has already
    /// waited for the peer to join.
    func notServing<Result>(_ key: HashedKey, canLoad: Bool = false) -> KeyRouter.Attempt<Result> {
        let error = notServingError(for: key)
        if replicator.lease.isOutOfContact, canLoad || !cluster.lifecycle.hasJoined {
            return .failed(.notAuthoritative, error)
        }
        return .failed(.refused(hasSamePlacement: true), error)
    }

    /// Returns a failed attempt for a write that this peer has refused as the key's owner.
    func refusedWrite<Result>(of key: HashedKey) -> KeyRouter.Attempt<Result> {
        guard keyOwner.writeRefusalReason(for: key) == .lockedKey else { return notServing(key) }
        return .failed(.refused(hasSamePlacement: true), refusedWriteError(for: key))
    }

    func refusedWriteError(for key: HashedKey) -> EngineError {
        error(for: Refusal(by: cluster.me, reason: keyOwner.writeRefusalReason(for: key)))
    }

    /// Returns a failed attempt for a write to which another peer has responded `notOwner`.
    package func refusedWrite<Result>(_ refusal: Refusal, under placement: UInt64, _ routing: Routing) -> KeyRouter.Attempt<Result> {
        .failed(router.refused(under: placement, by: refusal.owner, routing), error(for: refusal))
    }

    package func notServingError(for key: HashedKey) -> EngineError {
        error(for: ownRefusal(of: key))
    }

    /// Returns why the key's owner has not served a read.
    /// - Parameter refusal: The response to the read's last request, if another peer has refused it.
    func unservedReason(of key: HashedKey, after refusal: Refusal?) -> String {
        guard let owner = cluster.routing.owner(key.hash) else { return "No peer owns it" }
        if let refusal {
            return cluster.describe(refusal)
        }
        guard owner == cluster.me else { return "Its owner (\(cluster.describe(owner))) did not answer" }
        return cluster.describe(ownRefusal(of: key))
    }

    private func ownRefusal(of key: HashedKey) -> Refusal {
        Refusal(by: cluster.me, reason: keyOwner.missRefusalReason(for: key))
    }

    private func error(for refusal: Refusal) -> EngineError {
        let kind: ErrorKind = refusal.reason == .lockedKey ? .overloaded : .peerUnreachable
        return EngineError(kind, cluster.explain("\(cluster.describe(refusal)). Nothing was changed."))
    }
}
