import PeerCache
import PeerCacheCore
import PeerCacheTestRuntime
import PeerCacheTransport

/// Writes the ``History`` of a run, and gives the simulated application its clock and its random numbers.
final class Recorder: Sendable {
    /// A position in ``History/calls``.
    typealias CallIndex = Int

    let runtime: TestRuntime
    let isTracing: Bool
    let clockSkewMax: Duration
    private let startNanoseconds: Int64
    private let record: Lock<History>

    init(runtime: TestRuntime, scenario: Scenario, isTracing: Bool) {
        self.runtime = runtime
        self.isTracing = isTracing
        clockSkewMax = scenario.clockSkewMax
        startNanoseconds = runtime.monotonicNanoseconds
        record = Lock(History(toleratesFailure: scenario.instanceCount >= 3))
    }

    var history: History { record.withLock { $0 } }

    var now: SimulatedTime { SimulatedTime(sinceStart: .nanoseconds(runtime.monotonicNanoseconds - startNanoseconds)) }

    func update<Result>(_ change: (inout History) -> Result) -> Result {
        record.withLock { change(&$0) }
    }

    func trace(_ message: @autoclosure () -> String) {
        if isTracing {
            print("\(now): \(message())")
        }
    }

    // MARK: Calls

    func beginCall(_ operation: Call.Operation, key: Int, on instance: Instance) -> CallIndex {
        let call = Call(operation, key: key, instance: instance.number, start: now)
        return update { history in
            history.calls.append(call)
            return history.calls.count - 1
        }
    }

    /// Runs a call that `beginCall` has announced. Returns nil if the call throws, and does not return if its process is killed.
    @discardableResult
    func run<Value>(_ index: CallIndex, _ body: () async throws -> Value) async -> Value? {
        do {
            let value = try await body()
            endCall(index, .succeeded, result: "\(value)")
            return value
        } catch {
            endCall(index, Self.outcome(of: error), result: "\(error)")
            return nil
        }
    }

    private func endCall(_ index: CallIndex, _ outcome: Call.Outcome, result: String) {
        let end = now
        update { history in
            history.calls[index].end = end
            history.calls[index].outcome = outcome
            history.calls[index].result = result
        }
        trace("\(history.calls[index])")
    }

    private static func outcome(of error: any Error) -> Call.Outcome {
        switch error {
        case is DatabaseFailure:
            .databaseFailed
        case is Flood.ExpectedRefusal:
            .refusedAsExpected
        case let error as PeerCacheError:
            error.code == .loadFailed ? .databaseFailed : .failed(error.code)
        default:
            .threw("\(error)")
        }
    }

    // MARK: Chance

    func number(in range: Range<Int>) -> Int {
        runtime.draw { Int.random(in: range, using: &$0) }
    }

    func oneIn(_ count: Int) -> Bool {
        number(in: 0..<count) == 0
    }

    func shuffled<Element>(_ elements: [Element]) -> [Element] {
        runtime.draw { elements.shuffled(using: &$0) }
    }

    func duration(upTo limit: Duration) -> Duration {
        runtime.draw { $0.duration(upTo: limit) }
    }

    /// Sleeps in the calling task's process. It ends early if the task is cancelled.
    func sleep(for duration: Duration) async {
        try? await ClusterClock.sleep(for: duration)
    }

    func sleep(upTo limit: Duration) async {
        await sleep(for: duration(upTo: limit))
    }
}
