import ArgumentParser
import Foundation
import NIOCore

/// The options of the commands that run a mix of gets and sets against a cluster.
struct HarnessOptions: ParsableArguments {
    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Concurrent callers, spread across the calling peers.") var callers = 50
    @Option(help: "Share of operations that are gets, 0...1; the others are sets.") var readRatio = 0.95
    @Option(help: "Value size in bytes.") var valueSize = 100
    @Option(help: "Keys.") var keys = 100_000
    @Option(help: "Zipf exponent for key popularity. 0 is uniform.") var zipf = 0.99
    @Option(help: "Measurement duration in seconds.") var seconds = 10.0
    @Option(help: "Warm-up duration in seconds.") var warmup = 2.0
    @Option(help: "Event loops for all connections of this process.") var loops = 1
    @Option(help: "Seed of the key sequence.") var seed: UInt64 = 1
    @Flag(help: "Enable the near cache with its default lifetime of one second, so that most gets of popular keys stay local.")
    var near = false

    func validate() throws {
        try check(1...100_000 ~= callers, "--callers", "\(callers)", "1...100000")
        try check(0...1 ~= readRatio, "--read-ratio", "\(readRatio)", "0...1")
        try check(0...(8 << 20) ~= valueSize, "--value-size", "\(valueSize)", "0...\(8 << 20)")
        try check(1...10_000_000 ~= keys, "--keys", "\(keys)", "1...10000000")
        try check(0...10 ~= zipf, "--zipf", "\(zipf)", "0...10")
        try check(0.1...86_400 ~= seconds, "--seconds", "\(seconds)", "0.1...86400")
        try check(0...86_400 ~= warmup, "--warmup", "\(warmup)", "0...86400")
        try check(1...64 ~= loops, "--loops", "\(loops)", "1...64")
    }

    func check(_ isValid: Bool, _ option: String, _ value: String, _ allowed: String) throws {
        if !isValid {
            throw ValidationError("\(option) \(value) is out of range; use \(allowed)")
        }
    }

    var value: ByteBuffer { ByteBuffer(bytes: Workload.value(bytes: valueSize)) }

    /// Returns the megabytes that each peer needs to store its share of the keys without evictions. The result includes headroom, because
    /// the shares are uneven. It is capped so that the peers together use at most half of the machine's memory.
    func memoryMegabytes(peers: Int, copies: Int) -> Int {
        let share = min(copies, peers) * keys / peers * 2
        let half = Int(ProcessInfo.processInfo.physicalMemory) >> 21
        return min(max(buffersMegabytes, (share * (valueSize + 200)) >> 20), max(64, half / peers))
    }

    /// The memory that a peer needs for its connection buffers, in megabytes. One connection must be able to buffer a value for every
    /// caller. A connection may use only a sixteenth of the peer's memory in each direction, so the size is multiplied by 16.
    var buffersMegabytes: Int { max(64, 16 * min(callers, 64) * valueSize >> 20) }

    func load(_ caches: [MixedLoad.Cache]) throws -> MixedLoad {
        let length = max(1 << 16, min(1 << 22, (keys * 4).nextPowerOfTwo))
        let workload = try Workload(keyCount: keys, threads: 1, skew: zipf, length: length, seed: seed)
        return MixedLoad(
            caches: caches,
            keys: (0..<keys).map(Workload.key),
            sequence: workload.threads[0].sequence,
            readRatio: readRatio,
            value: value,
            seed: seed
        )
    }
}
