import PeerCacheCore
import PeerCacheTestRuntime
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@Suite(.parallel) struct SimulatedProcessTests {
    private func orderOfTasks(seed: UInt64) async throws -> [Int] {
        let order = Lock<[Int]>([])
        try await TestRuntime.run(seed: seed) { runtime in
            let process = SimulatedProcess(on: runtime, wallClockError: .zero)
            await withDiscardingTaskGroup { group in
                for number in 0..<20 {
                    group.addTask(executorPreference: process) { order.withLock { $0.append(number) } }
                }
            }
        }
        return order.withLock { $0 }
    }

    @Test func seedDecidesTheOrderOfTasks() async throws {
        let order = try await orderOfTasks(seed: 1)
        #expect(order.sorted() == Array(0..<20))
        #expect(try await orderOfTasks(seed: 1) == order)
        #expect(try await orderOfTasks(seed: 2) != order)
    }

    @Test func pauseAlsoStopsTheUnstructuredTasksOfAProcess() async throws {
        try await TestRuntime.run(seed: 1) { runtime in
            let process = SimulatedProcess(on: runtime, wallClockError: .zero)
            let hasWoken = Lock(false)
            let outer = Task(executorPreference: process) {
                try await Task.detached {
                    try await ClusterClock.sleep(for: .seconds(2))
                    hasWoken.withLock { $0 = true }
                }.value
            }
            try await ClusterClock.sleep(for: .seconds(1))
            process.pause()
            try await ClusterClock.sleep(for: .seconds(10))
            #expect(hasWoken.withLock { $0 } == false)
            process.resume()
            try await outer.value
            #expect(hasWoken.withLock { $0 } == true)
        }
    }
}
