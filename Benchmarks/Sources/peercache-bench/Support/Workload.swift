import Foundation

/// The keys and the order in which each thread requests them. All systems in a run use the same workload.
final class Workload: Sendable {
    static let keyBytes = 17

    let keyCount: Int
    /// The request sequence of each thread.
    let threads: [ThreadWork]
    private let folder: URL

    /// Creates a workload whose keys follow a Zipf distribution.
    /// - Parameters:
    ///   - skew: The Zipf exponent. With 0, all keys are equally likely.
    ///   - length: The number of requests after which a thread's sequence repeats.
    convenience init(keyCount: Int, threads: Int, skew: Double, length: Int, seed: UInt64) throws {
        var random = SplitMix(state: seed)
        // Assign the ranks randomly. Otherwise, keys with similar popularity would be adjacent in memory.
        let numbers = Array(0..<UInt32(keyCount)).shuffled(using: &random)
        let zipf = Zipf(count: keyCount, skew: skew)
        try self.init(
            keyCount: keyCount,
            sequences: (0..<threads).map { _ in (0..<length).map { _ in numbers[zipf.rank(using: &random)] } }
        )
    }

    /// Creates a workload in which each thread cycles through its own share of the keys.
    static func cyclic(keyCount: Int, threads: Int) throws -> Workload {
        let part = keyCount / threads
        return try Workload(keyCount: keyCount, sequences: (0..<threads).map { Array(UInt32($0 * part)..<UInt32(($0 + 1) * part)) })
    }

    private init(keyCount: Int, sequences: [[UInt32]]) throws {
        self.keyCount = keyCount
        threads = sequences.map(ThreadWork.init)
        let process = ProcessInfo.processInfo.processIdentifier
        folder = FileManager.default.temporaryDirectory.appending(path: "peercache-bench-\(process)-\(UInt32.random(in: .min ... .max))")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        for (index, sequence) in sequences.enumerated() {
            try sequence.map(\.littleEndian).withUnsafeBytes { try Data($0).write(to: URL(filePath: file(index))) }
        }
    }

    deinit {
        try? FileManager.default.removeItem(at: folder)
    }

    /// The paths of the files that contain the threads' sequences, for benchmark programs in other languages.
    var files: [String] { threads.indices.map(file) }

    private func file(_ thread: Int) -> String {
        folder.appending(path: "sequence-\(thread)").path
    }

    /// Returns the 17-byte key with the given number.
    static func key(_ number: Int) -> String {
        let digits = String(number)
        return "key:" + String(repeating: "0", count: 13 - digits.count) + digits
    }

    /// Returns a value of varying bytes, so that no system can store it in a more compact form.
    static func value(bytes: Int) -> [UInt8] {
        (0..<bytes).map { UInt8(truncatingIfNeeded: $0 | 1) }
    }
}

/// One thread's request sequence and current position.
///
/// `@unchecked Sendable` is safe because only one thread uses an instance at a time. Each run waits for its threads to finish before the
/// next run starts.
final class ThreadWork: @unchecked Sendable {
    static let batch = 1024

    let sequence: [UInt32]
    private var position = 0

    init(sequence: [UInt32]) {
        self.sequence = sequence
    }

    /// Calls `body` with the next batch of key numbers.
    func next<Result>(_ body: (UnsafeBufferPointer<UInt32>) -> Result) -> Result {
        if position + Self.batch > sequence.count {
            position = 0
        }
        defer { position += Self.batch }
        return sequence.withUnsafeBufferPointer { body(UnsafeBufferPointer(rebasing: $0[position..<position + Self.batch])) }
    }
}

/// The bytes of all keys, indexed by key number. Each thread has its own copy, so that threads share no key memory. `@unchecked Sendable`
/// is safe because the bytes are written only in the initializer.
final class KeyBytes: @unchecked Sendable {
    let all: UnsafeBufferPointer<UnsafeRawBufferPointer>
    private let storage: UnsafeMutableRawPointer
    private static let stride = 24  // This is the size that an allocator would use for 17 bytes.

    convenience init(count: Int) {
        self.init((0..<count).lazy.map { Array(Workload.key($0).utf8) }, count: count)
    }

    /// Copies `count` keys of 17 bytes each.
    init(_ texts: some Sequence<[UInt8]>, count: Int) {
        storage = .allocate(byteCount: count * Self.stride, alignment: 8)
        let keys = UnsafeMutableBufferPointer<UnsafeRawBufferPointer>.allocate(capacity: count)
        for (number, text) in texts.enumerated() {
            let start = storage + number * Self.stride
            start.copyMemory(from: text, byteCount: Workload.keyBytes)
            keys.initializeElement(at: number, to: UnsafeRawBufferPointer(start: start, count: Workload.keyBytes))
        }
        all = UnsafeBufferPointer(keys)
    }

    deinit {
        all.deallocate()
        storage.deallocate()
    }
}

/// An exact Zipf distribution from which workloads draw key ranks.
struct Zipf {
    private let cumulative: [Double]

    init(count: Int, skew: Double) {
        var sum = 0.0
        cumulative = (1...count).map {
            sum += pow(Double($0), -skew)
            return sum
        }
    }

    /// Draws a rank in `0..<count`. Rank 0 is the most frequent.
    func rank(using random: inout SplitMix) -> Int {
        let sample = Double(random.next() >> 11) / Double(1 << 53) * (cumulative.last ?? 0)
        var low = 0
        var high = cumulative.count - 1
        while low < high {
            let middle = (low + high) / 2
            if cumulative[middle] > sample {
                high = middle
            } else {
                low = middle + 1
            }
        }
        return low
    }
}

/// A seeded SplitMix64 random number generator, which makes workloads reproducible.
struct SplitMix: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var word = state
        word = (word ^ word >> 30) &* 0xBF58_476D_1CE4_E5B9
        word = (word ^ word >> 27) &* 0x94D0_49BB_1331_11EB
        return word ^ word >> 31
    }
}
