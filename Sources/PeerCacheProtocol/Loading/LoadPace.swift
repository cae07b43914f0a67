/// Which of many missing keys are loaded now: at most ``width(batch:)`` at a time. A load that was refused, because others use up the peer's loads,
/// is tried again when another one has ended. Keys are named by their place in the caller's list.
package struct LoadPace: Sendable {
    /// Keys of one `getMany` that are loaded at a time at each owner. Enough for the connection pool of a database, and so few that none waits
    /// for a connection until its `loadTimeout`.
    package static let widthMax = 64

    /// The same for a loader that takes so many keys in one call: all of a request, which then is one call, or a few beside each other.
    package static func width(batch: Int) -> Int { batch > 1 ? WireLimits.keysMax : widthMax }

    private let count: Int
    private let widthMax: Int
    private var next = 0
    private var refused: [Int] = []
    private var width: Int
    private var running = 0

    /// - Parameter batch: keys that one call of the loader takes.
    package init(count: Int, batch: Int = 1) {
        self.count = count
        widthMax = Self.width(batch: batch)
        width = widthMax
    }

    /// The next key to load; nil: none, until a load ends.
    package mutating func start() -> Int? {
        guard running < width else { return nil }
        if next < count {
            next += 1
            running += 1
            return next - 1
        }
        guard let again = refused.popLast() else { return nil }
        running += 1
        return again
    }

    /// A load has brought something.
    package mutating func ended() {
        running -= 1
        width = min(widthMax, width + 1)
    }

    /// A load was refused. The next one is tried when another has ended.
    package mutating func ended(refused key: Int) {
        running -= 1
        width = running
        refused.append(key)
    }

    /// No load runs, so none will end.
    package var isIdle: Bool { running == 0 }

    /// Keys that have not been loaded and are not being loaded.
    package var left: Int { count - next + refused.count }
}
