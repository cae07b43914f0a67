/// The right to load a key. The key's owner grants the lease to one waiting caller. That caller loads the key on behalf of all waiting
/// callers, then reports the result with ``LeaseHolder/end(_:of:_:)``.
package struct LoadLease: Sendable {
    package enum Grantor: Sendable {
        case local
        case remote(PeerID)
        /// The ``FallbackLoader`` has granted the lease. The result is shared in this process, but not stored.
        case fallback
        /// No lease was granted, for example because the stored value cannot be replaced. The result is neither shared nor stored.
        case ungranted
    }

    /// The outcome that the caller reports when it returns the lease.
    package enum Outcome: Sendable {
        indirect case loaded(ErasedLoader.Result)
        case failed(any Error)
        /// The value exceeds the owner's size limit.
        case tooLarge
        /// The caller was cancelled, or its connection broke.
        case abandoned
    }

    var grantor: Grantor
    /// The number by which the owner identifies the lease.
    package var number: UInt64 = 0
    package var old: FoundValue?
    /// The miss reason that a remote owner reported. It is `nil` if this peer can determine the reason itself.
    package var miss: WireMiss?

    package init(grantor: Grantor, number: UInt64 = 0, old: FoundValue? = nil, miss: WireMiss? = nil) {
        self.grantor = grantor
        self.number = number
        self.old = old
        self.miss = miss
    }
}

/// An error that a remote caller's loader threw. Only its description is sent over the network.
struct RemoteLoaderError: Error, CustomStringConvertible {
    let description: String
}

extension LoadLease.Outcome {
    var isAbandoned: Bool {
        if case .abandoned = self {
            true
        } else {
            false
        }
    }

    var isFailure: Bool {
        if case .failed = self {
            true
        } else {
            false
        }
    }

    /// Converts the lease holder's error to an outcome. Cancellation and overload count as `abandoned`, so another caller loads the key.
    package init(_ error: any Error) {
        let hasNotRun = Task.isCancelled || error is CancellationError || error.coded?.underlying is TooManyLoads
        self = hasNotRun ? .abandoned : .failed(error)
    }

    init(_ outcome: Request.LeaseOutcome, _ message: IncomingMessage) {
        switch (outcome, Content(message.content)) {
        case (.abandoned, _), (.abandonedUnlessAwaited, _):
            self = .abandoned
        case (.tooLarge, _):
            self = .tooLarge
        case (.failed, _):
            self = .failed(RemoteLoaderError(description: String(decoding: message.body, as: UTF8.self)))
        case (_, .value(let bytes, let ttl, _, let tags)):
            self = .loaded(.init(value: (bytes, nil), ttl: ttl, isStored: outcome == .loaded, tags: tags))
        case (_, .absence(let ttl, let tags)):
            self = .loaded(.init(ttl: ttl, isStored: outcome == .loaded, tags: tags))
        // The holder caches no absences, so it has sent no tags. This peer's `absentFor` may differ during a deploy.
        case (_, .tombstone):
            self = .loaded(.init(isStored: outcome == .loaded, tags: .unknown))
        }
    }

    /// Replaces a value that cannot be sent. `tooLarge` removes the old value, and has each instance run its own load.
    func limited(to valueBytesMax: Int, keepsOldValue: Bool) -> Self {
        guard case .loaded(let result) = self, let value = result.value, value.bytes.readableBytes > valueBytesMax else { return self }
        return keepsOldValue && !result.isStored ? .abandoned : .tooLarge
    }
}
