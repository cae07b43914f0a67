internal import PeerCacheCore

/// The updates that `GossipMachine` still has to gossip. The queue holds at most one update per member. The updates that have been sent
/// least often go first, and ties are broken by importance, starting with deaths.
struct BroadcastQueue: Sendable {
    struct Item: Sendable {
        var update: MemberUpdate
        var sendCount = 0
    }

    private struct Rank: Comparable, Sendable {
        var sendCount: Int
        var priority: Int
        var id: PeerID

        static func < (left: Rank, right: Rank) -> Bool {
            (left.sendCount, left.priority, left.id) < (right.sendCount, right.priority, right.id)
        }
    }

    private var items = SortedMap<PeerID, Item>()
    private var order = SortedMap<Rank, Bool>()

    var isEmpty: Bool { items.isEmpty }

    /// Replaces the member's queued update. If the old update carried the member's record, `record` is attached to the new update, because
    /// some peers may not have received the record yet.
    mutating func add(_ update: MemberUpdate, record: MemberRecord) {
        var item = Item(update: update)
        if let old = items[update.id] {
            order[Self.rank(old)] = nil
            if old.update.record != nil, item.update.record == nil {
                item.update.record = record
            }
        }
        items[update.id] = item
        order[Self.rank(item)] = true
    }

    mutating func remove(_ id: PeerID) {
        guard let item = items[id] else { return }
        order[Self.rank(item)] = nil
        items[id] = nil
    }

    /// Returns up to `countMax` updates that fit into `bytes`. The first update is returned even if it does not fit. Each returned update's
    /// send count grows by `receivers`, and the update is dequeued when the count reaches `sendsMax`. O(returned updates · queue length).
    mutating func next(bytes: Int, countMax: Int, receivers: Int, sendsMax: Int) -> [MemberUpdate] {
        guard !items.isEmpty else { return [] }
        var chosen: [Rank] = []
        var updates: [MemberUpdate] = []
        var remainingBytes = bytes
        var skipped = 0
        for rank in order.keys {
            guard let update = items[rank.id]?.update else { continue }
            let size = update.encodedBytesBound
            if size > remainingBytes, !updates.isEmpty {
                skipped += 1
                if skipped > 8 {
                    break
                }
                continue
            }
            remainingBytes -= size
            chosen.append(rank)
            updates.append(update)
            if remainingBytes <= 0 || updates.count >= countMax {
                break
            }
        }
        for rank in chosen {
            recordSends(rank, receivers, sendsMax)
        }
        return updates
    }

    private mutating func recordSends(_ rank: Rank, _ receivers: Int, _ sendsMax: Int) {
        order[rank] = nil
        guard var item = items[rank.id] else { return }
        item.sendCount += receivers
        if item.sendCount >= sendsMax {
            items[rank.id] = nil
        } else {
            items[rank.id] = item
            order[Self.rank(item)] = true
        }
    }

    private static func rank(_ item: Item) -> Rank {
        let priority =
            switch item.update.status {
            case .dead:
                0
            case .suspect:
                1
            case .leaving, .left:
                2
            case .alive:
                3
            }
        return Rank(sendCount: item.sendCount, priority: priority, id: item.update.id)
    }
}
