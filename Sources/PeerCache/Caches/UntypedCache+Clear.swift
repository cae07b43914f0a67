internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheNearCache
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

extension UntypedCache {
    /// Empties the cache on all members, and then tells the other regions.
    /// - Parameter deadline: In monotonic nanoseconds. The default is one request timeout from now.
    func removeAll(until deadline: Int64? = nil) async throws {
        let removal = ClusterRemoval(peer: peer, cache: self, deadline: deadline ?? peer.removalDeadline) { attempt in
            self.clearHere(upTo: attempt.stamp)
            await self.clearTier(upTo: attempt.stamp)
        } send: { attempt, member in
            await attempt.send(.clearCache, about: self, from: self.peer, to: member.id)
        }
        let stamp = try await removal.run()
        peer.regions?.cleared(self, upTo: stamp, peer)
    }

    /// Entries and near copies at or below the stamp are misses from now on; loads with a lease below it are not stored.
    func clearHere(upTo stamp: Stamp) {
        peer.store.raiseCacheFloor(index, to: stamp)
        peer.near.raiseCacheFloor(index.value, to: stamp)
    }

    /// Asks all placed members of a peer's cluster but that peer. True: all have confirmed.
    /// - Parameter placement: a member with another one does not confirm: a newcomer may have asked it for what it holds before it heard this.
    func askMembers(
        of peer: LocalPeer, _ kind: RequestKind, stamp: Stamp, placement: UInt64 = 0, flags: RequestFlags = .none
    ) async -> Bool {
        await peer.askMembers { id, milliseconds, frames in
            self.withRequest(kind, about: []) { request in
                (request.id, request.deadlineMilliseconds, request.stamp) = (id, milliseconds, stamp)
                (request.placement, request.flags) = (placement, flags)
                frames.append(request)
            }
        }
    }
}

extension LocalPeer {
    /// Sends all placed members but this one the same request. True: all have confirmed.
    func askMembers(_ encode: @escaping @Sendable (UInt64, UInt32, inout OutboundFrames) -> Void) async -> Bool {
        let members = table.routing.view?.members.filter { $0.status.isPlaced && $0.record.id != me } ?? []
        return await withTaskGroup(of: Bool.self) { group in
            for member in members {
                group.addTask {
                    guard case .success(let response) = await self.call(member.record.id, patience: self.requestPatience, encode) else {
                        return false
                    }
                    if response.status == .notOwner { self.synchronize(with: member.record.id) }
                    return response.status == .ok
                }
            }
            return await group.allSatisfy { $0 }
        }
    }
}
