import Synchronization

/// Reduces the demo's load once other programs keep the machine busy. Otherwise the load alone could exceed the remaining CPU time, and
/// requests would time out in their queues.
final class Throttle: Sendable {
    private static let busyDivisor = 4

    private let isEnabled: Bool
    private let screen: Screen
    private let isActive = Atomic(false)

    init(isEnabled: Bool, screen: Screen) {
        self.isEnabled = isEnabled
        self.screen = screen
    }

    /// Returns the request rate, or the number of concurrent callers, to use instead of `amount`.
    func reduced(_ amount: Int) -> Int {
        isActive.load(ordering: .relaxed) ? max(1, amount / Self.busyDivisor) : amount
    }

    /// Reduces the load for the rest of the run if the machine is busy.
    func update(otherProgramsShare share: Double?) {
        guard isEnabled, let share, share >= CPUSample.busyShare else { return }
        let wasActive = isActive.exchange(true, ordering: .relaxed)
        if !wasActive {
            screen.printMessage("Other programs use \(percent(share)) of the CPU, so the demo divides its load by \(Self.busyDivisor).")
        }
    }
}
