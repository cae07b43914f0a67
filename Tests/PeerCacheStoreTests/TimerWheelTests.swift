import PeerCacheCore
import PeerCacheTestTools
import PeerCacheWireSamples
import Testing

@testable import PeerCacheStore
import PeerCacheTestTraits

/// Compares the timer wheel with a simple model over years of virtual time.
@Suite(.parallel) struct TimerWheelTests {
    @Test(arguments: Seeds.chosen(1...40))
    func matchesModel(seed: UInt64) {
        var run = WheelRun(seed: seed, entries: 300)
        for step in 0..<4000 {
            if let problem = run.step() {
                Issue.record("\(problem), step \(step). Replay: PEERCACHE_SEED=\(seed)")
                return
            }
        }
    }

    @Test func massExpiryIsReturnedInBoundedSlices() {
        var run = WheelRun(seed: 1, entries: 100_000)
        for handle in 0..<100_000 {
            run.insert(handle, after: UInt32(1000 + handle % 16))
        }
        run.now &+= 2000
        var calls = 0
        while calls < 10_000, case (let due, let isPaused) = run.collect(budget: 100), !due.isEmpty || isPaused {
            #expect(due.count <= 100)
            calls += 1
        }
        #expect(run.wheelCount == 0)
        #expect(calls >= 1000, "each entry is visited at most twice: \(calls)")
        #expect(calls <= 2100, "each entry is visited at most twice: \(calls)")
    }
}

/// A timer wheel with its own entries, and a dictionary of the expected expiries to check it against.
private struct WheelRun {
    private let memory: UnsafeMutableRawPointer
    private let table: UnsafeMutableRawPointer
    private let entries: EntryMemory
    private var wheel: TimerWheel
    private var random: SeededRandom
    private var expiries: [Int: UInt32] = [:]
    private let count: Int
    var now: UInt32

    init(seed: UInt64, entries count: Int) {
        self.count = count
        random = SeededRandom(seed: seed)
        now = random.next() as UInt64 % 3 == 0 ? UInt32.max - 5000 : UInt32.random(in: 0...UInt32.max, using: &random)
        // This memory is never freed, which leaks a few kilobytes per seed.
        memory = .allocate(byteCount: (count + 1) * 48, alignment: 16)
        memory.initializeMemory(as: UInt8.self, repeating: 0, count: (count + 1) * 48)
        table = .allocate(byteCount: TimerWheel.tableBytes, alignment: 16)
        table.initializeMemory(as: UInt8.self, repeating: 0, count: TimerWheel.tableBytes)
        entries = EntryMemory(base: memory)
        wheel = TimerWheel(table: table, now: Tick(now))
    }

    var wheelCount: Int { wheel.count }

    /// Returns an entry's handle, which is its offset divided by 16.
    private func handle(_ number: Int) -> UInt32 {
        UInt32((number + 1) * 3)
    }

    mutating func insert(_ number: Int, after ticks: UInt32) {
        let expiry = now &+ ticks
        (memory + (number + 1) * 48).storeBytes(of: expiry, toByteOffset: 12, as: UInt32.self)
        wheel.insert(handle(number), expiry: Tick(expiry), entries)
        expiries[number] = expiry
    }

    mutating func collect(budget: Int) -> (due: [Int], isPaused: Bool) {
        var due = [Int]()
        var left = budget
        while true {
            switch wheel.next(now: Tick(now), scansLeft: &left, entries) {
            case .due(let handle):
                due.append(Int(handle) / 3 - 1)
            case .nothing:
                return (due, false)
            case .paused:
                return (due, true)
            }
        }
    }

    private func isDue(_ expiry: UInt32) -> Bool {
        Int32(bitPattern: now &- expiry) >= 0
    }

    mutating func step() -> String? {
        switch Int.random(in: 0..<100, using: &random) {
        case 0..<50:
            let number = Int.random(in: 0..<count, using: &random)
            if expiries.removeValue(forKey: number) != nil {
                wheel.remove(handle(number), entries)
            }
            let bits = Int.random(in: 0..<31, using: &random)
            let ticks = UInt32.random(in: 1...max(1, (1 << bits) - (bits == 30 ? 1 << 20 : 0)), using: &random)
            insert(number, after: ticks)
        case 50..<60:
            let number = Int.random(in: 0..<count, using: &random)
            if expiries.removeValue(forKey: number) != nil {
                wheel.remove(handle(number), entries)
            }
        case 60..<90:
            // Usually advance a little, but sometimes by hours, weeks or more than a year.
            let bits = [0, 3, 6, 7, 12, 18, 24, 29].randomElement(using: &random) ?? 0
            now &+= UInt32.random(in: 0...1 << bits, using: &random)
            // Collect the due entries in small batches, as the store does. Replace an entry between the batches.
            for _ in 0..<2 {
                let (due, isPaused) = collect(budget: Int.random(in: 0..<20, using: &random))
                if let problem = remove(due) {
                    return problem
                }
                if !isPaused {
                    break
                }
                if let number = expiries.keys.min() {
                    if let problem = replace(number) {
                        return problem
                    }
                }
            }
            for _ in 0..<2 {  // Collect twice, because the first call may only finish a paused pass for an earlier time.
                let (due, _) = collect(budget: .max)
                if let problem = remove(due) {
                    return problem
                }
            }
            if let late = expiries.first(where: { isDue($0.value) }) {
                return "\(late.key) is late by \(now &- late.value)"
            }
        case 90..<95:
            let before = now
            now &-= UInt32.random(in: 0..<100, using: &random)
            let (due, _) = collect(budget: .max)
            now = before
            if !due.isEmpty {
                return "an entry was due after the clock moved backwards"
            }
        default:
            return wheel.check(entries)
        }
        return wheel.count == expiries.count ? nil : "\(wheel.count) in the wheel, \(expiries.count) in the list"
    }

    private mutating func replace(_ number: Int) -> String? {
        expiries[number] = nil
        wheel.remove(handle(number), entries)
        insert(number, after: UInt32.random(in: 1...5000, using: &random))
        return wheel.check(entries)
    }

    private mutating func remove(_ due: [Int]) -> String? {
        for number in due {
            guard let expiry = expiries.removeValue(forKey: number) else {
                return "\(number) was returned twice"
            }
            if !isDue(expiry) {
                return "\(number) is early by \(expiry &- now)"
            }
        }
        return nil
    }
}
