internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTransport

/// What an observer of another region's cluster says there. The caches are those of this region; keys have the same hashes in all regions.
extension LocalPeer {
    /// Has the owner of a key drop what is older than this region's value.
    /// - Parameters:
    ///   - seen: the guard that the key had there. Nothing is dropped then, and the answer says whether it still has it.
    ///   - content: what takes the place of what was dropped, if the key still has that guard.
    func outdate(
        _ key: HashedKey, of cache: UntypedCache, seen: Stamp = .zero, by content: Content = .tombstone()
    ) async -> RegionAnswer {
        // As it is now: of several writes the last one counts.
        let digest = cache.held(key)?.digest ?? 0
        let client = KeyClient(peer: self)
        let answer = try? await client.run(.write, key.hash) { step, routing, _ -> KeyClient.Attempt<RegionAnswer> in
            guard case .ask(let owner) = step else { return .done(RegionAnswer.none) }
            let answer = await call(owner, patience: requestPatience) { id, milliseconds, frames in
                cache.withRequest(.outdate, about: key.bytes, bringing: content) { request in
                    (request.id, request.deadlineMilliseconds, request.digest, request.guardStamp) = (id, milliseconds, digest, seen)
                    frames.append(request)
                }
            }
            // It is told again later.
            guard case .success(let response) = answer else { return .done(RegionAnswer.none) }
            switch response.status {
            case .notOwner: return .failed(client.refused(response, by: owner, routing))
            case .unsupported, .overloaded, .timedOut, .shuttingDown: return .done(RegionAnswer.none)
            case .overtaken: return .done(.overtaken)
            case .ok where response.isUnsure: return .done(.unsure(response.stamp))
            // Otherwise it has no such cache, or one of other types.
            default: return .done(.done(response.status == .ok ? response.stamp : .zero))
            }
        }
        return answer ?? RegionAnswer.none
    }

    /// Has all members drop what they hold of some buckets.
    func outdate(_ buckets: BucketSet) async -> Bool {
        let bytes = buckets.bytes
        return await untilMembersAgree { digest in
            await askMembers { id, milliseconds, frames in
                bytes.withUnsafeBytes { bytes in
                    var request = WireRequest(kind: .outdateBuckets, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                    (request.id, request.deadlineMilliseconds, request.placement, request.value) = (id, milliseconds, digest, bytes)
                    frames.append(request)
                }
            }
        }
    }

    /// Empties a cache.
    func clear(_ cache: UntypedCache) async -> Bool {
        let hasAllClocks = await cache.askMembers(of: self, .readClock, stamp: .zero)
        for _ in 0..<(hasAllClocks ? 1 : 2) {
            // The second time above whatever a member wrote that had not told its clock.
            let stamp = mint(above: .zero)
            let isDone = await untilMembersAgree {
                await cache.askMembers(of: self, .clearCache, stamp: stamp, placement: $0, flags: .elsewhere)
            }
            guard isDone else { return false }
        }
        return true
    }

    /// Whether one of three members answers.
    func isAnswered() async -> Bool {
        let members = table.routing.present.shuffled().prefix(3)
        return await withTaskGroup(of: Bool.self) { group in
            for member in members { group.addTask { await self.request(.readClock, to: member, self.requestPatience) != nil } }
            defer { group.cancelAll() }
            return await group.contains { $0 }
        }
    }

    private static let roundsMax = 5

    /// - Parameter ask: gets the placement's digest.
    private func untilMembersAgree(_ ask: (UInt64) async -> Bool) async -> Bool {
        for _ in 0..<Self.roundsMax {
            let routing = table.routing
            if routing.placement.isEmpty { return false }
            if await ask(routing.digest), table.routing.digest == routing.digest { return true }
            _ = await table.waitForChange(of: routing.digest, deadlineNanoseconds: ClusterClock.monotonicNanoseconds &+ 100_000_000)
        }
        return false
    }
}

extension Found {
    /// Tells values apart without sending them; never 0.
    var digest: UInt64 { max(1, bytes.withUnsafeReadableBytes { publicHash($0) }) }
}
