internal import PeerCacheEngine

/// Resends entries that the store may be missing, after an owner has died or the dataset has changed.
extension Tier {
    /// A resend pauses while the outbox holds more than this many changes.
    private static let pendingChangesMax = 512
    /// A resend also covers this much time before the outage or takeover, for the writes that were in flight.
    private static let inFlightMargin = TimeSpan.seconds(10)
    private static let takeoverPollInterval = Duration.milliseconds(20)

    /// Call this for every placement, because a slot can move to another peer and back between two ticks.
    func recordTakeovers(among moved: [Slot], in routing: Routing) {
        let slots = SlotSet(moved.filter { routing.placement.owner(of: $0) == routing.me })
        state.withLock { $0.takenOverSlots.formUnion(slots) }
    }

    /// Schedules another attempt for a withheld value. The takeover that follows a short lapse of the lease changes no placement.
    func resendWhenServing(_ slot: Slot, since time: WallTime) {
        state.withLock { state in
            state.takenOverSlots.insert(slot)
            state.oldestWithheldValue = min(state.oldestWithheldValue ?? time, time)
        }
    }

    /// Resends the recent entries of the slots that this peer has taken over. The previous owner may have died before writing them.
    func resendAfterTakeover() {
        let now = ClusterClock.monotonicNow
        let (slots, outageStart, oldestWithheld) = state.withLock { state in
            let slots = exchange(&state.takenOverSlots, with: SlotSet())
            let oldestWithheld = state.oldestWithheldValue.take()
            return (slots, state.link.outageStart(at: now), oldestWithheld)
        }
        guard !slots.isEmpty else { return }

        // Resend everything from the start of the last store outage, if there was one.
        let sinceOutage = max(.zero, now - (outageStart ?? now))
        let recent = cluster.time - (sinceOutage + Self.inFlightMargin)
        let since = min(recent, oldestWithheld ?? recent)
        let task = tasks.start { await self.resend(slots, since: since) }
        if task == nil {
            for slot in slots.slots {
                resendWhenServing(slot, since: since)
            }
        }
    }

    /// A slot that is still being fetched is resent twice, because its takeover may bring newer entries or may never finish.
    private func resend(_ slots: SlotSet, since: WallTime) async {
        let owned = slots.slots.filter(isOwned)
        var unfinished = SlotSet(owned.filter { !isServing($0) })
        for slot in owned {
            enqueueEntries(slot, since: since)
        }
        flush()

        while !unfinished.isEmpty, !Task.isCancelled {
            await ClusterClock.waitForNextTick()
            for slot in unfinished.slots {
                if isServing(slot) {
                    enqueueEntries(slot, since: since)
                    unfinished.remove(slot)
                } else if !isOwned(slot) {
                    unfinished.remove(slot)
                }
            }
            flush()
        }
    }

    private func isOwned(_ slot: Slot) -> Bool {
        cluster.routing.placement.owner(of: slot) == cluster.me
    }

    func isServing(_ slot: Slot) -> Bool {
        replicator.availability(of: slot) == .owner && replicator.lease.isHeld
    }

    /// Returns `false` if the slot has moved to another peer, or the task was cancelled.
    private func waitForTakeover(of slot: Slot) async -> Bool {
        while !isServing(slot) {
            guard isOwned(slot), !Task.isCancelled else { return false }
            try? await ClusterClock.sleep(for: Self.takeoverPollInterval)
        }
        return true
    }

    /// Resends all of this peer's entries if the dataset has changed. The outbox is allowed to drain between one slot and the next.
    func resendAll() {
        let shouldStart = state.withLock { state in
            let isReady = state.link.isUp && !state.isCreatingWatermarks && !state.watermarks.isEmpty
            guard isReady, state.needsResend, !state.isResending else { return false }
            state.isResending = true
            state.needsResend = false
            return true
        }
        guard shouldStart else { return }

        let task = tasks.start {
            let isComplete = await self.enqueueAllEntries()
            self.endResend(isComplete: isComplete)
        }
        if task == nil {
            endResend(isComplete: false)
        }
    }

    private func endResend(isComplete: Bool) {
        state.withLock { state in
            state.isResending = false
            if !isComplete {
                // Make a later tick start the resend again.
                state.needsResend = true
            }
        }
    }

    /// Returns whether all entries were queued.
    private func enqueueAllEntries() async -> Bool {
        let hasEntries = caches.all.contains { cache in
            cacheTier(of: cache) != nil && replicator.store.usage(of: cache.index).entries > 0
        }
        guard hasEntries else { return true }

        for slot in Slot.all where isOwned(slot) {
            // Wait until any takeover of the slot is complete, because the slot may still receive newer entries.
            guard await waitForTakeover(of: slot) else { return false }
            enqueueEntries(slot, since: .distantPast)
            while pendingCount > Self.pendingChangesMax {
                flush()
                do {
                    try await ClusterClock.sleep(for: Self.outboxPollInterval)
                } catch {
                    return false
                }
                // The remaining slots are resent when the store is back.
                guard state.withLock({ $0.link.isUp && !$0.needsResend }) else { return false }
            }
        }
        flush()
        return true
    }

    /// - Parameter since: Entries older than this cluster time are left out.
    private func enqueueEntries(_ slot: Slot, since: WallTime) {
        let caches = caches.byIndex
        var changes: [(key: OwnedKey, stamp: Stamp, isRemoval: Bool)] = []
        for bucket in BucketIndex.all(of: slot) {
            _ = replicator.store.readBucket(bucket, now: cluster.clock.tick(), valueBytesMax: { 0 }) { id, key, info, _ in
                guard info.stamp.time >= since, cacheTier(of: caches[id.cache]) != nil else { return }
                changes.append((OwnedKey(cache: id.cache, bytes: Array(key)), info.stamp, info.isTombstone))
            }
        }
        for (key, stamp, isRemoval) in changes {
            guard let cache = caches[key.cache] else { continue }
            let hashedKey = cache.descriptor.key(key.bytes)
            // A value that is not current would be sent as a tombstone, which could delete the record that the value was read from.
            guard isRemoval || isCurrent(stamp, of: hashedKey, in: cache) else { continue }
            enqueue(key, hash: hashedKey.hash, stamp, as: isRemoval ? .removal : .write)
        }
    }
}
