/// The options that follow the key and the value of `SET`.
struct SetOptions: Sendable {
    enum Condition: Sendable {
        case ifAbsent
        case ifPresent
    }

    private enum Lifetime: Equatable, Sendable {
        case unspecified
        case kept
        case explicit(Duration)
    }

    /// The first option follows the command's name, the key and the value.
    private static let firstOptionIndex = 3

    private var lifetime = Lifetime.unspecified
    private(set) var condition: Condition?
    private(set) var returnsOldValue = false

    init(_ arguments: Arguments) throws(CommandError) {
        var index = Self.firstOptionIndex
        while index < arguments.count {
            if arguments.has("NX", at: index), condition == nil {
                condition = .ifAbsent
            } else if arguments.has("XX", at: index), condition == nil {
                condition = .ifPresent
            } else if arguments.has("GET", at: index) {
                returnsOldValue = true
            } else if arguments.has("KEEPTTL", at: index), ttl == nil {
                lifetime = .kept
            } else {
                guard lifetime == .unspecified else { throw .syntax }
                guard let parsedTTL = try Expiry.option(arguments, &index, "set") else { throw .syntax }
                lifetime = .explicit(parsedTTL)
            }
            index += 1
        }
    }

    var ttl: Duration? {
        guard case .explicit(let ttl) = lifetime else { return nil }
        return ttl
    }

    var keepsTTL: Bool { lifetime == .kept }

    /// Whether the command does not depend on the key's current state.
    var isPlainWrite: Bool { condition == nil && !keepsTTL && !returnsOldValue }

    func allowsWrite(keyExists: Bool) -> Bool {
        switch condition {
        case nil:
            true
        case .ifAbsent:
            !keyExists
        case .ifPresent:
            keyExists
        }
    }
}
