internal import PeerCacheEngine

/// Instances compare the stamps of their values, and the instance with the older value fetches the newer one.
extension EverywhereValue {
    static let requestTimeout = RequestTimeout(.seconds(10))

    /// Sends this instance's stamp to another instance, and adopts that instance's value if it is newer.
    func compare(with other: PeerID) async -> EverywhereMachine.Response {
        let (localStamp, digest) = state.withLock { ($0.machine.latestStamp, $0.machine.digest) }
        let message = Message(.compareEverywhere(localStamp, placement: digest), cache: Array(name.utf8), fingerprint: typeFingerprint)
        // Readers are waiting for the first value, which another instance or the loader can provide too.
        let policy: WaitPolicy = localStamp == .zero ? .unlessSlow() : .untilTimeout
        switch await cluster.call(other, message, timeout: Self.requestTimeout, waiting: policy) {
        case .everywhere(_, localStamp, _):
            return .has(localStamp)
        case .everywhere(let bytes, let stamp, let schema):
            return receive(bytes, stamp: stamp, schema: schema, from: other)
        case .notOwner:
            return .membersDiffer
        case .rejected(.abstained):
            return .unknownMember
        case .noLoader, .rejected(.unsupported):
            return .notRegistered
        case .rejected(.incompatible):
            return reportIncompatible(with: other)
        case .unanswered(.overloaded), .unanswered(.responseTooLarge):
            warnOnceOfOverload(with: other)
            return .none
        default:
            return .none
        }
    }

    /// Decodes a value that another instance has sent, and adopts it if it is newer.
    private func receive(_ bytes: ByteBuffer, stamp: Stamp, schema: UInt64, from other: PeerID) -> EverywhereMachine.Response {
        guard cluster.clock.accepts(stamp) else { return .none }
        let content: Content
        do {
            content = try decode(bytes)
        } catch {
            recordDecodeFailure(error)
            return .incompatible
        }

        let old = state.withLock { adopt(content, stamp, schema: schema, &$0) }
        retire(old)
        if schema != self.schema, problemLog.admits(.otherRelease) {
            cluster.logger.notice(
                "Received an everywhere value from another release; loading it locally",
                metadata: [LogKey.cache.rawValue: "\(name)", LogKey.peer.rawValue: "\(other)"]
            )
        }
        return .noNewerValue
    }

    private func warnOnceOfOverload(with other: PeerID) {
        guard problemLog.admits(.overloaded) else { return }
        cluster.logger.warning(
            "Failed to fetch an everywhere value from another peer; it exceeds the local size limit, or too much data is in flight",
            metadata: [LogKey.cache.rawValue: "\(name)", LogKey.peer.rawValue: "\(other)"]
        )
    }

    var decodeFailureCount: UInt64 { decodeFailures.load(ordering: .relaxed) }

    private func recordDecodeFailure(_ error: any Error) {
        decodeFailures.add(1, ordering: .relaxed)
        decodeFailureLog.warn(of: error, cache: name, isSecret: false, to: cluster.logger)
    }

    /// Warns once that another instance uses a different type or codec. Until the deploy ends, old and new instances load separately.
    private func reportIncompatible(with other: PeerID) -> EverywhereMachine.Response {
        if problemLog.admits(.incompatibleType) {
            cluster.logger.warning(
                "Another peer registered this everywhere value with a different type or codec; each peer loads it separately",
                metadata: [LogKey.cache.rawValue: "\(name)", LogKey.peer.rawValue: "\(other)"]
            )
        }
        return .incompatible
    }

    /// Handles a stamp from another instance, and fetches that instance's value if it is newer. Runs on the connection's event loop.
    func handleComparison(_ stamp: Stamp, under digest: UInt64, type: UInt32, _ reply: Reply, _ callers: RemoteCallers) {
        if type == releaseFingerprint {
            lendVisibleValue(reply)
            return
        }
        guard type == self.typeFingerprint, failure == nil else {
            reply.reject(.incompatible)
            return
        }
        guard cluster.clock.accepts(stamp) else {
            reply.reject(.clockSkew)
            return
        }
        if replyToComparison(stamp, digest, reply) {
            return
        }
        // The comparison runs the application's codec.
        callers.start(reply, in: cluster.applicationTasks) {
            if await self.compare(with: reply.connection.peer) == .incompatible {
                reply.reject(.incompatible)
                return
            }
            if !self.replyToComparison(stamp, digest, reply) {
                reply.reject(.timedOut)
            }
            // If the fetched value requires a local load, start that load now.
            self.step()
        }
    }

    /// Replies to a stamp comparison. Returns false without replying if this instance's value is older.
    private func replyToComparison(_ stamp: Stamp, _ digest: UInt64, _ reply: Reply) -> Bool {
        let (result, bytes, schema, localStamp) = state.withLock { state in
            Self.updateMembership(cluster.routing, &state.machine)
            let localStamp = state.machine.latestStamp
            let result: EverywhereMachine.ComparisonResult
            if reply.connection.role == .observer {
                // This instance cannot fetch from an observer, which accepts no requests, so a newer value there counts as equal.
                result = localStamp > stamp ? .newer : .same(isAcknowledged: true)
            } else {
                result = state.machine.handleComparison(by: reply.connection.peer, stamp, digest: digest)
            }
            return (result, state.latest?.bytes ?? ByteBuffer(), state.loadedSchema, localStamp)
        }
        switch result {
        case .newer:
            reply.send(.everywhere(bytes, localStamp, schema: schema))
        case .behind:
            return false
        case .same(let isAcknowledged):
            reply.send(isAcknowledged ? .everywhere(ByteBuffer(), stamp, schema: 0) : cluster.notOwner)
        case .unknownMember:
            reply.reject(.abstained)
        }
        return true
    }
}
