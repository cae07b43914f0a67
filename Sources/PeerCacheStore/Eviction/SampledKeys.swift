internal import PeerCacheCore

/// The sampled keys and the three models of a `MissRatioEstimator`.
///
/// Do not make this type private. Without whole-module optimisation, Swift 6.3.1 would emit a second destructor that never returns.
struct SampledKeys: ~Copyable, @unchecked Sendable {  // Its memory is only accessed under the lock of `MissRatioEstimator`.
    /// The numbers of the models, which simulate 0.5, 1 and 2 times the store's memory.
    enum Model {
        static let half = 0
        static let same = 1
        static let double = 2
        static let count = 3
    }

    private let policies: UnsafeMutablePointer<EvictionPolicy>
    private let keys: UnsafeMutablePointer<SampledKey>
    private let links: UnsafeMutablePointer<SampledLink>
    /// The heads of the hash table's collision chains.
    private let chains: UnsafeMutablePointer<UInt16>
    private let chainMask: Int
    private let countMax: Int
    /// Positions `1...highWaterMark` of `keys` have been allocated at least once.
    private var highWaterMark = 0
    /// The first position in the list of free keys, or 0 if the list is empty.
    private var firstFree = 0
    private var count = 0
    var capacities: ModelCapacities
    private(set) var estimate = MissRatioEstimate()

    /// The bytes per key, including its list links and its share of the hash table.
    static let keyBytes = MemoryLayout<SampledKey>.stride + Model.count * MemoryLayout<SampledLink>.stride + MemoryLayout<UInt16>.stride

    /// - Parameter countMax: The maximum number of keys, which must not exceed 65,534.
    init(countMax: Int, policy: PolicyKind, capacities: ModelCapacities) {
        self.countMax = countMax
        self.capacities = capacities
        let positionCount = countMax + 1  // Position 0 stands for no key, and is unused.
        let chainCount = ByteStore.powerOfTwo(atMost: positionCount)
        keys = .allocate(capacity: positionCount)
        links = .allocate(capacity: Model.count * positionCount)
        links.initialize(repeating: SampledLink(), count: Model.count * positionCount)
        chains = .allocate(capacity: chainCount)
        chains.initialize(repeating: 0, count: chainCount)
        chainMask = chainCount - 1
        policies = .allocate(capacity: Model.count)
        for model in 0..<Model.count {
            (policies + model).initialize(to: EvictionPolicy(policy, movesOnEveryHit: true))
        }
    }

    deinit {
        for model in 0..<Model.count {
            policies[model].releaseMemory(SampleMemory())
        }
        policies.deinitialize(count: Model.count)
        policies.deallocate()
        keys.deallocate()
        links.deallocate()
        chains.deallocate()
    }

    var isFull: Bool { firstFree == 0 && highWaterMark == countMax }
    /// Whether less than an eighth of the sample's capacity is used.
    var isSparse: Bool { 8 * count < countMax }

    private func entries(_ model: Int) -> SampledEntries {
        SampledEntries(keys: keys, links: links + model * (countMax + 1))
    }

    private func isResident(_ handle: UInt32, in model: Int) -> Bool {
        entries(model).queue(handle) != 0
    }

    private func isInAnyModel(_ handle: UInt32) -> Bool {
        (0..<Model.count).contains { isResident(handle, in: $0) }
    }

    // MARK: Events

    /// - Parameter samplingThreshold: Keys whose hash is below this value are sampled. The rate is `samplingThreshold / UInt32.max`.
    mutating func read(_ hash: UInt32, _ samplingThreshold: UInt32, now: Tick) {
        let handle = find(hash)
        guard handle != 0 else { return }
        let key = keys[Int(handle)]
        if key.expires, now.isAtOrAfter(key.expiry) {
            drop(handle)
            return
        }

        // Each sampled read stands for `weight` reads. The estimates can also decrease, because a smaller model may contain a key that a
        // larger model has evicted.
        let weight = Double(UInt32.max) / Double(max(1, samplingThreshold))
        let hitsInHalf = isResident(handle, in: Model.half)
        let hitsInSame = isResident(handle, in: Model.same)
        let hitsInDouble = isResident(handle, in: Model.double)
        if hitsInSame != hitsInHalf {
            estimate.lostByHalf += hitsInSame ? weight : -weight
        }
        if hitsInDouble != hitsInSame {
            estimate.gainedByDouble += hitsInDouble ? weight : -weight
        }

        // Simulate a load in each model that misses the key.
        for model in 0..<Model.count {
            if isResident(handle, in: model) {
                policies[model].hit(handle, era: 0, entries(model))
            } else {
                insert(handle, into: model, samplingThreshold, explicit: false)
            }
        }
    }

    mutating func recordWrite(_ hash: UInt32, _ samplingThreshold: UInt32, cost: Int, expiry: Tick?, explicit: Bool) {
        var handle = find(hash)
        if handle == 0 {
            guard let newHandle = addSample(hash) else { return }
            handle = newHandle
        }
        let costBefore = Int(keys[Int(handle)].cost)
        keys[Int(handle)].cost = UInt32(clamping: cost)
        keys[Int(handle)].expiry = expiry ?? Tick(0)
        keys[Int(handle)].expires = expiry != nil
        for model in 0..<Model.count {
            if !isResident(handle, in: model) {
                insert(handle, into: model, samplingThreshold, explicit: explicit)
            } else if explicit || cost != costBefore {
                policies[model].replaced(handle, costBefore: costBefore, explicit: explicit, era: 0, entries(model))
            }
        }
    }

    mutating func remove(_ hash: UInt32) {
        let handle = find(hash)
        if handle != 0 {
            drop(handle)
        }
    }

    /// Drops the keys that are no longer sampled after the threshold has been lowered.
    mutating func retain(below samplingThreshold: UInt32) {
        guard highWaterMark > 0 else { return }
        for handle in 1...UInt32(highWaterMark) {
            if keys[Int(handle)].hash >= samplingThreshold, isInAnyModel(handle) {
                drop(handle)
            }
        }
    }

    /// Inserts a key into a model. An entry that is larger than the whole model is inserted too, because it would fit in the real store.
    private mutating func insert(_ handle: UInt32, into model: Int, _ samplingThreshold: UInt32, explicit: Bool) {
        let entries = entries(model)
        let cost = entries.cost(handle)
        let costMax = Int(Double(capacities[model]) * Double(samplingThreshold) / Double(UInt32.max))
        while policies[model].cost + cost > costMax {
            let victim = policies[model].victim(incoming: cost, era: 0, entries)
            if victim == 0 {
                break
            }
            policies[model].removed(victim, entries)
            if !isInAnyModel(victim) {
                removeSample(victim)
            }
        }
        policies[model].inserted(handle, explicit: explicit, era: 0, entries)
        if policies[model].isResizeDue {
            policies[model].resize(SampleMemory())
        }
    }

    private mutating func drop(_ handle: UInt32) {
        for model in 0..<Model.count {
            policies[model].removed(handle, entries(model))
        }
        removeSample(handle)
    }

    // MARK: Keys

    private func find(_ hash: UInt32) -> UInt32 {
        var position = Int(chains[Int(hash) & chainMask])
        while position != 0, keys[position].hash != hash {
            position = Int(keys[position].next)
        }
        return UInt32(position)
    }

    private mutating func addSample(_ hash: UInt32) -> UInt32? {
        let position: Int
        if firstFree != 0 {
            position = firstFree
            firstFree = Int(keys[firstFree].next)
        } else {
            guard highWaterMark < countMax else { return nil }
            highWaterMark += 1
            position = highWaterMark
        }
        count += 1
        let chain = Int(hash) & chainMask
        (keys + position).initialize(to: SampledKey(hash: hash, next: chains[chain]))
        chains[chain] = UInt16(position)
        return UInt32(position)
    }

    /// Frees a key that is no longer in any model.
    private mutating func removeSample(_ handle: UInt32) {
        let position = Int(handle)
        let chain = Int(keys[position].hash) & chainMask
        let next = keys[position].next
        if chains[chain] == UInt16(position) {
            chains[chain] = next
        } else {
            var other = Int(chains[chain])
            while other != 0, keys[other].next != UInt16(position) {
                other = Int(keys[other].next)
            }
            keys[other].next = next
        }
        keys[position].next = UInt16(firstFree)
        firstFree = position
        count -= 1
    }
}

/// Allocates the models' sketches on the heap. `MissRatioEstimator.charge(limit:)` has already accounted for them.
private struct SampleMemory: PolicyMemory {
    func allocate(bytes: Int) -> UnsafeMutableRawPointer? {
        .allocate(byteCount: bytes, alignment: LineTable.lineBytes)
    }

    func deallocate(_ memory: UnsafeMutableRawPointer, bytes: Int) {
        memory.deallocate()
    }
}
