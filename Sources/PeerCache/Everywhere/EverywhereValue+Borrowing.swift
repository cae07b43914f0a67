internal import PeerCacheEngine

/// While another release loads the shared value, each instance of this release has its own from a local load, which is not relayed. A new
/// instance asks for one of those, so that it can start while its loader fails.
extension EverywhereValue {
    /// The pause after all members have been asked in vain.
    private static let borrowPause = TimeSpan.seconds(5)

    /// A comparison with this fingerprint asks for the value that readers see. Other releases reject it as incompatible.
    var releaseFingerprint: UInt32 { UInt32(truncatingIfNeeded: publicHash("\(typeFingerprint)", seed: schema)) }

    func borrowIfDue() {
        let isDue = state.withLock { state in
            guard state.machine.needsValueOfOwnRelease, ClusterClock.monotonicNow >= state.borrowAt else { return false }
            state.borrowAt = .distantFuture
            return true
        }
        guard isDue else { return }
        let task = cluster.applicationTasks.start {
            for other in self.cluster.routing.reachableMembers where self.stamp == .zero && !Task.isCancelled {
                await self.borrow(from: other)
            }
            self.pauseBorrowing()
        }
        if task == nil {
            pauseBorrowing()
        }
    }

    private func pauseBorrowing() {
        state.withLock { $0.borrowAt = ClusterClock.monotonicNow + Self.borrowPause }
    }

    private func borrow(from other: PeerID) async {
        let message = Message(.compareEverywhere(.zero, placement: 0), cache: Array(name.utf8), fingerprint: releaseFingerprint)
        let response = await cluster.call(other, message, timeout: Self.requestTimeout, waiting: .unlessSlow())
        guard case .everywhere(let bytes, let stamp, schema) = response, cluster.clock.accepts(stamp) else { return }
        guard let content = try? decode(bytes) else { return }
        let old: UnsafeRawPointer? = state.withLock { state in
            state.machine.borrow(stamp) ? publish(content, &state) : nil
        }
        retire(old)
        changes.notify()
    }

    /// Responds with the value that this instance's readers see. Runs on the connection's event loop.
    func lendVisibleValue(_ reply: Reply) {
        let visible: (bytes: ByteBuffer, stamp: Stamp)? = state.withLock { state in
            Self.updateMembership(cluster.routing, &state.machine)
            let mayLend = reply.connection.role == .observer || state.machine.knows(reply.connection.peer)
            guard mayLend, let content = state.visible else { return nil }
            return (bytes: content.bytes, stamp: state.machine.visibleStamp)
        }
        guard let visible else {
            reply.reject(.abstained)
            return
        }
        reply.send(.everywhere(visible.bytes, visible.stamp, schema: schema))
    }
}
