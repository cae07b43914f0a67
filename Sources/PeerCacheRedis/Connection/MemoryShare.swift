/// One connection's part of the ``ClientMemory``, and its place in the line.
struct MemoryShare {
    /// Memory is counted in whole units, so that small commands never wait and never write to the shared counter.
    static let unitBytes = 64 << 10

    private let memory: ClientMemory
    private let id: Int
    private var countedBytes = 0
    private(set) var isInLine = false

    init(of memory: ClientMemory) {
        self.memory = memory
        id = memory.makeID()
    }

    static func isLarge(_ bytes: Int) -> Bool {
        bytes > unitBytes
    }

    var hasTurn: Bool { isInLine && memory.hasTurn(id) }

    /// Records all memory that the connection uses now.
    mutating func update(to bytes: Int) {
        let count = max(0, bytes - 1) / Self.unitBytes * Self.unitBytes
        if count > countedBytes {
            memory.add(count - countedBytes)
        } else if count < countedBytes {
            memory.release(countedBytes - count)
        }
        countedBytes = count
    }

    /// Returns whether the connection may use this many further bytes. If they do not fit, the connection joins the line.
    /// - Parameter wake: Makes the closure that is called when the connection should ask again.
    mutating func request(_ bytes: Int, wake: () -> @Sendable () -> Void) -> Bool {
        if memory.fits(bytes) {
            return true
        }
        if !isInLine {
            isInLine = true
            memory.join(id, wake: wake())
        }
        return memory.request(bytes, for: id)
    }

    mutating func leaveLine() {
        isInLine = false
        memory.leave(id)
    }
}
