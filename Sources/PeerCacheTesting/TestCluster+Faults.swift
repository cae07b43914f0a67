public import PeerCache
internal import PeerCacheCore

/// Membership changes and fault injection.
extension TestCluster {
    /// Starts another peer and waits until it has joined.
    @discardableResult
    public func join() async throws -> CachePeer {
        let added = try await add(1)
        try await settle()
        return added[0].peer
    }

    /// Stops a peer gracefully, as a deploy does, so that it hands off its keys first.
    public func stop(_ peer: CachePeer) async throws {
        try await remove(peer) { await $0.stop() }
    }

    /// Kills a peer as `kill -9` does. The peer's connections break, and any value that no other peer stores is lost.
    public func kill(_ peer: CachePeer) async throws {
        try await remove(peer) { await $0.kill() }
    }

    private func remove(_ peer: CachePeer, _ end: (TestMember) async -> Void) async throws {
        let member = try member(peer)
        let id = peer.id
        state.withLock { state in
            state.members.removeAll { $0 === member }
            state.removedIDs.insert(id)
        }
        await end(member)
        try await settle()
    }

    /// Pauses a peer, to simulate a stopped process or a suspended machine. The peer stops responding, but its connections stay open. The
    /// other peers declare it dead after a few seconds. Calls to the paused peer's caches wait as well.
    public func pause(_ peer: CachePeer) async throws {
        try await member(peer).pause()
    }

    /// Resumes a paused peer.
    public func resume(_ peer: CachePeer) async throws {
        try member(peer).resume()
        try await settle()
    }

    /// Cuts the given peers off from all other peers. The given peers can still reach each other. Each call creates another partition.
    public func divide(_ peers: [CachePeer]) async throws {
        let isolated = try peers.map(member)
        state.withLock { state in
            state.lastPartitionID += 1
            for member in isolated {
                state.partitions[ObjectIdentifier(member)] = state.lastPartitionID
            }
        }
        applyPartitions()
        try await settle()
    }

    /// Heals all network partitions.
    public func heal() async throws {
        state.withLock { $0.partitions = [:] }
        applyPartitions()
        try await settle()
    }

    /// Applies the current partitions by giving each peer the addresses that it cannot reach.
    func applyPartitions() {
        let state = state.withLock(\.self)
        for member in state.members {
            let others = state.members.filter { state.partition(of: $0) != state.partition(of: member) }
            member.peer.partition(from: others.compactMap(\.peer.address))
        }
    }

    private func member(_ peer: CachePeer) throws -> TestMember {
        guard let member = members.first(where: { $0.peer === peer }) else {
            throw TestClusterError(description: "Peer \(peer.id) is not in this cluster, or was already stopped or killed.")
        }
        return member
    }
}
