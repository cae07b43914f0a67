/// Routes an operation to the key's owner. If that owner fails, it retries at the new owner. ``CallerOperation`` decides each step.
package struct KeyRouter {
    /// The cluster that receives the requests. It is either the cache's own cluster or the cluster of another region.
    package let cluster: Cluster

    package init(cluster: Cluster) {
        self.cluster = cluster
    }

    package enum Attempt<Result> {
        case done(Result)
        /// - Parameter error: The error to throw if this was the last attempt. A read does not throw it, but falls back on the loader.
        case failed(CallerOperation.Event, (any Error)? = nil)
    }

    /// - Parameter attempt: Performs one step. A step is a request to the owner, but reads can also fall back on replicas or the loader.
    package func run<Result>(
        _ kind: CallerOperation.Kind,
        _ hash: UInt64,
        hasFallback: Bool = false,
        _ attempt: (CallerOperation.Step, Routing, Deadline) async throws -> Attempt<Result>
    ) async throws -> Result {
        let timeout = cluster.defaultTimeout.timeSpan
        var now = ClusterClock.monotonicNow
        var operation = CallerOperation(kind, hasFallback: hasFallback, timeout: timeout, now: now, limit: Deadline.limit)
        var event = CallerOperation.Event.started
        let deadline = cluster.makeDeadline(at: operation.deadline)
        // The placement of the last attempt. A wait ends early if the placement differs from it.
        var digest: UInt64 = 0
        var lastError: (any Error)?
        while true {
            var routing = cluster.routing
            if routing.placement.isEmpty {
                routing = await cluster.waitForSuccessor(until: operation.deadline)
                now = ClusterClock.monotonicNow
            }
            let owner = routing.owner(hash)
            let outlook = event == .started ? .normal : cluster.health.outlook(for: owner)
            let step = operation.next(after: event, owner: owner, outlook: outlook, now: now)
            switch step {
            case .send, .readReplicas, .load:
                digest = routing.digest
                do {
                    switch try await attempt(step, routing, deadline) {
                    case .done(let result):
                        return result
                    case .failed(let next, let error):
                        event = next
                        lastError = error
                    }
                } catch {
                    throw operation.isAmbiguous ? Self.indeterminate(error) : error
                }
            case .wait(let other, let waitTime):
                let wasSignalled = await cluster.waitForConnection(to: other, orChangeOf: digest, within: waitTime.duration)
                event = .waited(wasSignalled: wasSignalled)
                try Task.checkCancellation()
            case .fail:
                // If the key has no owner now, that explains the failure better than the error of an earlier owner.
                let ownerError = owner == nil ? nil : lastError
                let error = ownerError ?? noOwnerError
                throw operation.isAmbiguous ? Self.indeterminate(error) : error
            }
            now = ClusterClock.monotonicNow
        }
    }

    /// Converts an error to `.indeterminate`, for a write whose earlier attempt may have taken effect.
    package static func indeterminate(_ error: any Error) -> any Error {
        guard let kind = error.coded?.kind, kind != .indeterminate else { return error }
        return EngineError(.indeterminate, "An earlier attempt got no response and may have taken effect.", underlying: error)
    }

    package var noOwnerError: EngineError {
        if cluster.health.isCutOff {
            return EngineError(.peerUnreachable, cluster.explain("No peer owns any slots."))
        }
        return EngineError(
            .peerUnreachable,
            cluster.isObserver
                ? "This observer has not found any peer of the cluster. Check `discovery`."
                : "No peer owns any slots. All peers have weight 0 or are leaving, or this peer is rejoining the cluster."
        )
    }

    /// Handles a `notOwner` response. If the other peer has a different placement, the two synchronize their member lists.
    package func refused(under placement: UInt64, by other: PeerID, _ routing: Routing) -> CallerOperation.Event {
        let hasSamePlacement = placement == routing.digest
        if !hasSamePlacement {
            cluster.synchronize(with: other)
        }
        return .refused(hasSamePlacement: hasSamePlacement)
    }
}
