/// Checks that the calls on one key are linearizable, however many there are. Misses are not recorded, because a cache may always miss.
///
/// Each write has a unique number, so no search is needed. A write and the reads of its value must take effect together, with no other
/// write between them. That is possible unless two such groups must each precede the other.
package struct Linearizability {
    /// A write, and the reads that returned its value.
    private struct Group {
        var firstToEnd: Call
        var lastToStart: Call

        mutating func add(_ read: Call) {
            if read.end < firstToEnd.end {
                firstToEnd = read
            }
            if read.start > lastToStart.start {
                lastToStart = read
            }
        }

        func mustPrecede(_ other: Group) -> Bool {
            firstToEnd.end < other.lastToStart.start
        }
    }

    private var writes: [Int: Call] = [:]
    private var reads: [(number: Int, call: Call)] = []

    package init() {}

    /// A removal counts as a write whose number no read returns.
    package mutating func addWrite(_ call: Call, number: Int) {
        guard call.mayHaveTakenEffect else { return }
        var write = call
        // A write without an acknowledgement can take effect at any later time.
        if write.outcome != .succeeded {
            write.end = .never
        }
        writes[number] = write
    }

    package mutating func addRead(_ call: Call, returning number: Int) {
        reads.append((number, call))
    }

    /// Returns a description of the first broken guarantee, or nil.
    package func violation() -> String? {
        var groups = writes.mapValues { Group(firstToEnd: $0, lastToStart: $0) }
        for (number, read) in reads {
            guard let write = writes[number], write.start <= read.end else {
                return "A read returned a value that had not been written: \(read)"
            }
            groups[number]?.add(read)
        }

        var remaining = groups.sorted { $0.key < $1.key }.map(\.value)[...]
        while let group = remaining.popFirst() {
            if let other = remaining.first(where: { group.mustPrecede($0) && $0.mustPrecede(group) }) {
                let calls = [group.firstToEnd, other.lastToStart, other.firstToEnd, group.lastToStart]
                return "These calls are not linearizable: \(calls)"
            }
        }
        return nil
    }
}
