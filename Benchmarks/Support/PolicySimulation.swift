internal import PeerCacheStore

/// Replays requests against an eviction policy without storing any values. The `hit-ratio` command uses it to measure hit ratios.
public final class PolicySimulation {
    /// The eviction policy to simulate.
    public enum Policy: String, Sendable, CaseIterable {
        /// Least recently used.
        case lru
        /// Adaptive W-TinyLFU.
        case tinyLFU
    }

    private let capacity: Int
    private let hashSeed: UInt64
    private let entries = SimulatedEntries()
    private let memory = HeapMemory()
    private var policy: EvictionPolicy
    private var clock = EraClock()
    /// The entry handle for each ID, or 0 if the ID is not cached.
    private var handles: [UInt32] = []

    /// Creates an empty simulated cache.
    /// - Parameters:
    ///   - capacity: The maximum total size of the cached entries.
    ///   - entriesExpected: The number of entries for which the policy reserves memory up front.
    ///   - seed: The seed for hashing IDs.
    public init(_ policy: Policy, capacity: Int, entriesExpected: Int, seed: UInt64) {
        self.capacity = capacity
        hashSeed = seed
        self.policy =
            switch policy {
            case .lru:
                EvictionPolicy(.lru)
            case .tinyLFU:
                EvictionPolicy(.tinyLFU, entriesExpected: entriesExpected)
            }
        while self.policy.isResizeDue {
            self.policy.resize(memory)
        }
    }

    deinit {
        policy.releaseMemory(memory)
    }

    /// Simulates a read. A miss inserts an entry of the given size, unless the size exceeds the capacity. A hit does not change the size of
    /// the cached entry.
    /// - Returns: Whether the read was a hit.
    public func request(id: Int, size: Int) -> Bool {
        if id >= handles.count {
            handles.append(contentsOf: repeatElement(0, count: id + 1 - handles.count))
        }
        if handles[id] != 0 {
            policy.hit(handles[id], era: clock.era, entries)
            return true
        }
        guard size <= capacity else { return false }
        while policy.cost + size > capacity {
            let victim = policy.victim(incoming: size, era: clock.era, entries)
            if victim == 0 {
                return false
            }
            policy.removed(victim, entries)
            handles[entries.remove(victim)] = 0
        }
        let handle = entries.add(id: id, hash: hash(id), cost: size)
        handles[id] = handle
        clock.inserted(entries: policy.count + 1)
        policy.inserted(handle, explicit: false, era: clock.era, entries)
        if policy.isResizeDue {
            policy.resize(memory)
        }
        return false
    }

    /// Hashes the ID and the seed with the SplitMix64 finalizer.
    private func hash(_ id: Int) -> UInt32 {
        var mixed = (UInt64(truncatingIfNeeded: id) &+ 1) &* 0x9E37_79B9_7F4A_7C15 ^ hashSeed
        mixed = (mixed ^ mixed >> 30) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ mixed >> 27) &* 0x94D0_49BB_1331_11EB
        return UInt32(truncatingIfNeeded: (mixed ^ mixed >> 31) >> 32)
    }
}

/// The array-backed entry storage on which the simulated policy operates. Handle 0 means no entry.
private final class SimulatedEntries: PolicyEntries {
    struct Entry {
        var id = 0
        var cost = 0
        var hash: UInt32 = 0
        var newer: UInt32 = 0
        var older: UInt32 = 0
        var state: UInt8 = 0
        var era: UInt8 = 0
    }

    private var all = [Entry()]
    private var free: [UInt32] = []

    func add(id: Int, hash: UInt32, cost: Int) -> UInt32 {
        let entry = Entry(id: id, cost: cost, hash: hash)
        if let handle = free.popLast() {
            all[Int(handle)] = entry
            return handle
        }
        all.append(entry)
        return UInt32(all.count - 1)
    }

    /// Frees an entry and returns its ID.
    func remove(_ handle: UInt32) -> Int {
        free.append(handle)
        return all[Int(handle)].id
    }

    func hash(_ handle: UInt32) -> UInt32 {
        all[Int(handle)].hash
    }

    func cost(_ handle: UInt32) -> Int {
        all[Int(handle)].cost
    }

    func newer(_ handle: UInt32) -> UInt32 {
        all[Int(handle)].newer
    }

    func older(_ handle: UInt32) -> UInt32 {
        all[Int(handle)].older
    }

    func setNewer(_ handle: UInt32, _ other: UInt32) {
        all[Int(handle)].newer = other
    }

    func setOlder(_ handle: UInt32, _ other: UInt32) {
        all[Int(handle)].older = other
    }

    func state(_ handle: UInt32) -> UInt8 {
        all[Int(handle)].state
    }

    func setState(_ handle: UInt32, _ bits: UInt8, mask: UInt8) {
        all[Int(handle)].state = all[Int(handle)].state & ~mask | bits & mask
    }

    func era(_ handle: UInt32) -> UInt8 {
        all[Int(handle)].era
    }

    func setEra(_ handle: UInt32, _ era: UInt8) {
        all[Int(handle)].era = era
    }
}

private struct HeapMemory: PolicyMemory {
    func allocate(bytes: Int) -> UnsafeMutableRawPointer? {
        .allocate(byteCount: bytes, alignment: 64)
    }

    func deallocate(_ memory: UnsafeMutableRawPointer, bytes: Int) {
        memory.deallocate()
    }
}
