public import PeerCache
internal import PeerCacheCore

/// What can happen to the peers.
extension TestCluster {
    /// Starts one more peer.
    @discardableResult
    public func join() async throws -> CachePeer {
        let added = try await add(1)
        try await settle()
        return added[0].peer
    }

    /// Ends a peer as a deploy does: it hands its keys over first.
    public func stop(_ peer: CachePeer) async throws { try await end(peer) { await $0.stop() } }

    /// Ends a peer as `kill -9` does: connections break, and what only it had is lost.
    public func kill(_ peer: CachePeer) async throws { try await end(peer) { await $0.kill() } }

    private func end(_ peer: CachePeer, _ end: (TestMember) async -> Void) async throws {
        let member = try member(peer), id = peer.id
        state.withLock { state in
            state.members.removeAll { $0 === member }
            state.gone.insert(id)
        }
        await end(member)
        try await settle()
    }

    /// Makes a peer stand still, as a stopped process or a long pause of its machine does: it answers nobody, and its connections stay open. After some
    /// seconds the others declare it dead. Calls through its own caches wait, too.
    public func pause(_ peer: CachePeer) async throws { try await member(peer).pause() }

    /// Resumes a paused peer.
    public func resume(_ peer: CachePeer) async throws {
        try member(peer).goOn()
        try await settle()
    }

    /// Cuts these peers off from all others, and not from each other. Each call makes one more part of the network.
    public func divide(_ peers: [CachePeer]) async throws {
        let parted = try peers.map(member)
        state.withLock { state in
            state.sidesEver += 1
            for member in parted { state.sides[ObjectIdentifier(member)] = state.sidesEver }
        }
        cutLinks()
        try await settle()
    }

    /// Joins all parts of a divided network.
    public func heal() async throws {
        state.withLock { $0.sides = [:] }
        cutLinks()
        try await settle()
    }

    /// Tells each peer whom it does not reach.
    func cutLinks() {
        let state = state.withLock(\.self)
        for member in state.members {
            let others = state.members.filter { state.side(of: $0) != state.side(of: member) }
            member.peer.cutOff(from: others.compactMap(\.peer.address))
        }
    }

    private func member(_ peer: CachePeer) throws -> TestMember {
        guard let member = members.first(where: { $0.peer === peer }) else {
            throw TestClusterError(description: "peer \(peer.id) is none of this cluster, or was stopped or killed before")
        }
        return member
    }
}
