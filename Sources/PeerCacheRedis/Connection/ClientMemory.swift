internal import PeerCacheCore
internal import Synchronization

/// The memory that all connections of a port use for large commands and replies. Each ``RedisHandler`` has a ``MemoryShare`` of it.
///
/// While the limit is exceeded, connections that need more wait in a line. The first one in the line has the *turn*, and may exceed the limit.
/// Otherwise, a command that is larger than the limit could never run, and partly received commands could wait for each other forever.
final class ClientMemory: Sendable {
    private struct Waiter {
        let id: Int
        /// The bytes that must fit before the connection is woken, or nil if it is not waiting at the moment.
        var neededBytes: Int?
        let wake: @Sendable () -> Void
    }

    let bytesMax: Int
    private let used = Atomic(0)
    private let lastID = Atomic(0)
    /// Each connection is in the line at most once.
    private let line = Lock<[Waiter]>([])

    init(bytesMax: Int) {
        self.bytesMax = bytesMax
    }

    var usedBytes: Int { used.load(ordering: .relaxed) }
    var lineLength: Int { line.withLock { $0.count } }

    func makeID() -> Int {
        lastID.wrappingAdd(1, ordering: .relaxed).newValue
    }

    func fits(_ bytes: Int) -> Bool {
        usedBytes + bytes <= bytesMax
    }

    /// Counts bytes that are already in use, even if they exceed the limit.
    func add(_ bytes: Int) {
        used.wrappingAdd(bytes, ordering: .relaxed)
    }

    /// Counts the bytes only if they fit, and returns whether they did.
    func addIfFitting(_ bytes: Int) -> Bool {
        guard used.wrappingAdd(bytes, ordering: .relaxed).newValue > bytesMax else { return true }
        release(bytes)
        return false
    }

    func release(_ bytes: Int) {
        used.wrappingSubtract(bytes, ordering: .relaxed)
        let woken = line.withLock { line in
            var woken: [Waiter] = []
            for index in line.indices {
                guard let neededBytes = line[index].neededBytes, fits(neededBytes) else { continue }
                line[index].neededBytes = nil
                woken.append(line[index])
            }
            return woken
        }
        for waiter in woken {
            waiter.wake()
        }
    }

    // MARK: The line

    /// Puts a connection at the end of the line.
    /// - Parameter wake: Called on any thread when the connection gets the turn, or when the bytes that it was denied fit.
    func join(_ id: Int, wake: @escaping @Sendable () -> Void) {
        line.withLock { $0.append(Waiter(id: id, wake: wake)) }
    }

    /// Returns whether a connection in the line may use this many further bytes.
    func request(_ bytes: Int, for id: Int) -> Bool {
        line.withLock { line in
            guard let index = line.firstIndex(where: { $0.id == id }), index > 0, !fits(bytes) else { return true }
            line[index].neededBytes = bytes
            return false
        }
    }

    func hasTurn(_ id: Int) -> Bool {
        line.withLock { $0.first?.id == id }
    }

    /// Whether any connection has been denied memory and still waits for it.
    var hasWaiters: Bool {
        line.withLock { line in line.contains { $0.neededBytes != nil } }
    }

    func leave(_ id: Int) {
        let next: Waiter? = line.withLock { line in
            guard let index = line.firstIndex(where: { $0.id == id }) else { return nil }
            line.remove(at: index)
            guard index == 0, !line.isEmpty else { return nil }
            line[0].neededBytes = nil
            return line[0]
        }
        next?.wake()
    }
}
