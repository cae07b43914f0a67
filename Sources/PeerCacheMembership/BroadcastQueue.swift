internal import PeerCacheCore

/// The updates that `GossipMachine` still has to gossip. The queue holds at most one update per member. The updates that have been sent
/// least often go first, and ties are broken by importance, starting with deaths.
struct BroadcastQueue: Sendable {
    private struct Item: Sendable {
        var update: MemberUpdate
        var sendCount = 0

        var rank: Rank { Rank(sendCount: sendCount, priority: priority, id: update.id) }

        /// The update's importance. Lower values are sent first.
        private var priority: Int {
            switch update.status {
            case .dead:
                0
            case .suspect:
                1
            case .leaving, .left:
                2
            case .alive:
                3
            }
        }
    }

    /// An item's position in the send order.
    private struct Rank: Comparable, Sendable {
        var sendCount: Int
        var priority: Int
        var id: PeerID

        static func < (left: Rank, right: Rank) -> Bool {
            (left.sendCount, left.priority, left.id) < (right.sendCount, right.priority, right.id)
        }
    }

    /// The search for updates that fit into a message passes over at most this many that are too large.
    private static let skippedMax = 8

    private var items = SortedMap<PeerID, Item>()
    /// The ranks of all items. The map serves as a sorted set, so its values have no meaning.
    private var order = SortedMap<Rank, Bool>()

    var isEmpty: Bool { items.isEmpty }

    /// Replaces the member's queued update. If the old update carried the member's record, `record` is attached to the new update, because
    /// some peers may not have received the record yet.
    mutating func add(_ update: MemberUpdate, record: MemberRecord) {
        var item = Item(update: update)
        if let old = items[update.id] {
            order[old.rank] = nil
            if old.update.record != nil, item.update.record == nil {
                item.update.record = record
            }
        }
        store(item)
    }

    mutating func remove(_ id: PeerID) {
        guard let item = items[id] else { return }
        order[item.rank] = nil
        items[id] = nil
    }

    /// Returns up to `countMax` updates that fit into `bytes`. The first update is returned even if it does not fit. Each returned update's
    /// send count grows by `receivers`, and the update is dequeued when the count reaches `sendsMax`. O(returned updates · queue length).
    mutating func next(bytes: Int, countMax: Int, receivers: Int, sendsMax: Int) -> [MemberUpdate] {
        let updates = firstUpdates(bytes: bytes, countMax: countMax)
        for update in updates {
            recordSends(of: update.id, count: receivers, sendsMax: sendsMax)
        }
        return updates
    }

    private func firstUpdates(bytes: Int, countMax: Int) -> [MemberUpdate] {
        var updates: [MemberUpdate] = []
        var remainingBytes = bytes
        var skipped = 0
        for rank in order.keys {
            guard let update = items[rank.id]?.update else { continue }
            let size = update.encodedBytesBound
            if size > remainingBytes, !updates.isEmpty {
                skipped += 1
                if skipped > Self.skippedMax {
                    break
                }
                continue
            }

            remainingBytes -= size
            updates.append(update)
            if remainingBytes <= 0 || updates.count >= countMax {
                break
            }
        }
        return updates
    }

    private mutating func recordSends(of id: PeerID, count: Int, sendsMax: Int) {
        guard var item = items[id] else { return }
        order[item.rank] = nil
        item.sendCount += count
        if item.sendCount >= sendsMax {
            items[id] = nil
        } else {
            store(item)
        }
    }

    private mutating func store(_ item: Item) {
        items[item.update.id] = item
        order[item.rank] = true
    }
}
