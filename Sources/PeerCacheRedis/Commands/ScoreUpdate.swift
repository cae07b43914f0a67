internal import NIOCore

/// The options, members and scores of `ZADD` or `ZINCRBY`.
struct ScoreUpdate: Sendable {
    private enum Option: String, Sendable {
        case ifAbsent = "NX"
        case ifPresent = "XX"
        case ifGreater = "GT"
        case ifLess = "LT"
        case countsChanges = "CH"
        case increments = "INCR"
    }

    private var options: Set<Option> = []
    private var members: [(name: ByteBuffer, number: Double)] = []

    init(_ arguments: Arguments) throws(CommandError) {
        if arguments.has("ZINCRBY", at: 0) {
            options.insert(.increments)
        }
        var index = 2
        while index < arguments.count, let option = Option(rawValue: arguments.text(index).uppercased()) {
            options.insert(option)
            index += 1
        }

        let remainingCount = arguments.count - index
        guard remainingCount > 0, remainingCount.isMultiple(of: 2) else { throw .syntax }
        try checkOptions(memberCount: remainingCount / 2)

        for scoreIndex in stride(from: index, to: arguments.count, by: 2) {
            guard let number = Score.read(arguments.text(scoreIndex)) else { throw .notDecimal }
            members.append((arguments.buffer(scoreIndex + 1), number))
        }
    }

    private func checkOptions(memberCount: Int) throws(CommandError) {
        if options.isSuperset(of: [.ifAbsent, .ifPresent]) {
            throw CommandError("ERR XX and NX options at the same time are not compatible")
        }
        if options.intersection([.ifAbsent, .ifGreater, .ifLess]).count > 1 {
            throw CommandError("ERR GT, LT, and/or NX options at the same time are not compatible")
        }
        if options.contains(.increments), memberCount != 1 {
            throw CommandError("ERR INCR option supports a single increment-element pair")
        }
    }

    /// Updates the scores, and returns the command's reply.
    func apply(to set: inout HashValue) throws(CommandError) -> Reply {
        var addedCount: Int64 = 0
        var changedCount: Int64 = 0
        var lastScore = Reply.null
        set.prepareForLookups(count: members.count)

        for (name, number) in members {
            let old = set[name].map(Score.of)
            let score = options.contains(.increments) ? (old ?? 0) + number : number
            if score.isNaN {
                throw CommandError("ERR resulting score is not a number (NaN)")
            }
            guard allows(score, insteadOf: old) else { continue }
            lastScore = .decimal(Score.text(score))
            guard score != old else { continue }

            changedCount += 1
            let isNew = set.set(name, ByteBuffer(string: Score.text(score)))
            if isNew {
                addedCount += 1
            }
        }

        if options.contains(.increments) {
            return lastScore
        }
        return .integer(options.contains(.countsChanges) ? changedCount : addedCount)
    }

    private func allows(_ score: Double, insteadOf old: Double?) -> Bool {
        guard let old else { return !options.contains(.ifPresent) }
        if options.contains(.ifGreater), score <= old {
            return false
        }
        if options.contains(.ifLess), score >= old {
            return false
        }
        return !options.contains(.ifAbsent)
    }
}
