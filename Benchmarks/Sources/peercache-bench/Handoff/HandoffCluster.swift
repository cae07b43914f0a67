import ArgumentParser
import Foundation

/// The processes of ``HandoffCommand`` and ``JoinCommand``. Unless noted otherwise, a change returns when the cluster has settled.
final class HandoffCluster {
    /// The resources that all processes have used so far, including those that have left.
    struct Usage {
        var cpu = Duration.zero
        /// The peak resident memory of the largest process.
        var peakBytes = 0

        fileprivate mutating func add(_ child: ChildProcess) throws {
            let process = child.processIdentifier
            cpu += .nanoseconds(try Clock.processNanoseconds(of: [process]))
            peakBytes = max(peakBytes, try ResidentMemory.peak(of: process))
        }
    }

    private static let settleTimeout = Duration.seconds(120)

    private let memoryMegabytes: Int
    private var children: [ChildProcess] = []
    private var departed = Usage()
    /// The peers' states when the cluster last settled.
    private(set) var states: [HandoffPeerCommand.State] = []

    init(memoryMegabytes: Int) {
        self.memoryMegabytes = memoryMegabytes
    }

    func stop() {
        for child in children {
            child.kill()
        }
    }

    func usage() throws -> Usage {
        try children.reduce(into: departed) { try $0.add($1) }
    }

    /// Starts a process, but does not wait until it has joined.
    func startPeer() throws {
        let seeds = states.compactMap(\.address).flatMap { ["--seed", $0] }
        children.append(try ChildProcess.spawnSelf(["handoff-peer", "--memory", "\(memoryMegabytes)"] + seeds))
    }

    func addPeer() throws {
        try startPeer()
        try settle()
    }

    func removeOldestPeer() throws {
        try send(.leave, to: children[0])
        try departed.add(children[0])
        children.removeFirst().kill()
        try settle()
    }

    /// Executes an order on one peer. The oldest peer has the index zero.
    func execute(_ order: HandoffPeerCommand.Order, onPeer index: Int) throws {
        try send(order, to: children[index])
        try settle()
    }

    /// Waits until all peers have the same placement and have finished their transfers.
    func settle() throws {
        let deadline = ContinuousClock.now + Self.settleTimeout
        while .now < deadline {
            states = try children.map { try send(.report, to: $0) }
            let agrees = Set(states.map(\.placementDigest)).count == 1
            if agrees, states.allSatisfy({ $0.isSettled && $0.memberCount == children.count }) {
                return
            }
            Thread.sleep(forTimeInterval: 0.1)
        }
        throw ValidationError("the cluster did not settle within \(Self.settleTimeout): \(Report.encoded(states))")
    }

    @discardableResult
    private func send(_ order: HandoffPeerCommand.Order, to child: ChildProcess) throws -> HandoffPeerCommand.State {
        try child.send(Report.encoded(order))
        return try child.readResponse(HandoffPeerCommand.State.self)
    }
}
