internal import NIOCore

/// A native implementation of a single-key script that caching libraries send. It needs no Lua interpreter and runs faster than Lua would.
struct KnownScript: Sendable {
    /// The script's source, normalized by ``normalizedSource(of:)``.
    private let normalizedSource: [UInt8]
    let argumentsMin: Int
    let operation: @Sendable ([ByteBuffer]) throws(CommandError) -> KeyOperation

    private init(
        _ text: String,
        argumentsMin: Int,
        _ operation: @escaping @Sendable ([ByteBuffer]) throws(CommandError) -> KeyOperation
    ) {
        normalizedSource = Self.normalizedSource(of: Array(text.utf8))
        self.argumentsMin = argumentsMin
        self.operation = operation
    }

    /// No known script is longer than this, so longer scripts need not be normalized.
    private static let textBytesMax = 4096

    static func find(_ text: [UInt8]) -> KnownScript? {
        guard text.count <= textBytesMax else { return nil }
        let normalized = normalizedSource(of: text)
        return all.first { $0.normalizedSource == normalized }
    }

    /// Normalizes a script so that differences in formatting do not prevent a match. This ignores case, whitespace, quote style and
    /// comments. It also treats `else return 0 end` the same as `end return 0`.
    static func normalizedSource(of text: [UInt8]) -> [UInt8] {
        var result: [UInt8] = []
        var rest = text[...]
        while let byte = rest.popFirst() {
            if byte == ASCII.minus, rest.first == ASCII.minus {
                skipComment(in: &rest)
            } else if byte == UInt8(ascii: "\"") {
                result.append(UInt8(ascii: "'"))
            } else if !ASCII.isWhitespace(byte), byte != UInt8(ascii: ";") {
                result.append(ASCII.lowercased(byte))
            }
        }

        let elseEnding = "elsereturn0end".utf8
        if result.suffix(elseEnding.count).elementsEqual(elseEnding) {
            result.removeLast(elseEnding.count)
            result += "endreturn0".utf8
        }
        return result
    }

    /// Consumes a Lua comment whose first hyphen has already been read.
    private static func skipComment(in rest: inout ArraySlice<UInt8>) {
        let isBlock = rest.starts(with: "-[[".utf8)
        let terminator = isBlock ? "]]".utf8 : "\n".utf8
        while !rest.isEmpty, !rest.starts(with: terminator) {
            rest.removeFirst()
        }
        rest = rest.dropFirst(terminator.count)
    }

    private static let all: [KnownScript] = [
        // The lock scripts of Laravel, Symfony, aiocache and many other libraries.
        KnownScript(ifEqualScript("redis.call('del', KEYS[1])"), argumentsMin: 1, removeIfEqual),
        KnownScript(ifEqualScript("redis.call('pexpire', KEYS[1], ARGV[2])"), argumentsMin: 2, expireIfEqual(.milliseconds)),
        KnownScript(ifEqualScript("redis.call('expire', KEYS[1], ARGV[2])"), argumentsMin: 2, expireIfEqual(.seconds)),
        // Laravel's `add`.
        KnownScript(
            "return redis.call('exists', KEYS[1]) < 1 and redis.call('setex', KEYS[1], ARGV[2], ARGV[1])",
            argumentsMin: 2,
            addForSeconds
        ),
        // The two variants of `incr` in django-redis. The first only increments existing keys.
        KnownScript(
            """
            local exists = redis.call('EXISTS', KEYS[1])
            if (exists == 1) then return redis.call('INCRBY', KEYS[1], ARGV[1]) else return false end
            """,
            argumentsMin: 1,
            addIfPresent
        ),
        KnownScript("return redis.call('INCRBY', KEYS[1], ARGV[1])", argumentsMin: 1, add),
        // The lock scripts of redis-py: `release`, `extend` and `reacquire`. The last two also have a variant from older versions.
        KnownScript(lockScript("redis.call('del', KEYS[1])"), argumentsMin: 1, removeIfEqual),
        KnownScript(lockScript(extendScript("if tonumber(newttl) <= 0 then return 1 end")), argumentsMin: 3, extend),
        KnownScript(lockScript(extendScript("")), argumentsMin: 3, extend),
        KnownScript(lockScript("if tonumber(ARGV[2]) > 0 then redis.call('pexpire', KEYS[1], ARGV[2]) end"), argumentsMin: 2, reacquire),
        KnownScript(lockScript("redis.call('pexpire', KEYS[1], ARGV[2])"), argumentsMin: 2, reacquire),
        // .NET's `IDistributedCache` up to version 8.
        KnownScript(cacheEntryScript("HSET"), argumentsMin: 4, setCacheEntry),
        KnownScript(cacheEntryScript("HMSET"), argumentsMin: 4, setCacheEntry),
        KnownScript("return redis.call('HMGET', KEYS[1], unpack(ARGV))", argumentsMin: 0) { .fields($0) },
    ]

    private static func ifEqualScript(_ call: String) -> String {
        "if redis.call('get', KEYS[1]) == ARGV[1] then return \(call) else return 0 end"
    }

    private static func lockScript(_ body: String) -> String {
        "local token = redis.call('get', KEYS[1]) if not token or token ~= ARGV[1] then return 0 end \(body) return 1"
    }

    private static func extendScript(_ check: String) -> String {
        """
        local expiration = redis.call('pttl', KEYS[1]) if not expiration then expiration = 0 end if expiration < 0 then return 0 end
        local newttl = ARGV[2] if ARGV[3] == "0" then newttl = ARGV[2] + expiration end \(check) redis.call('pexpire', KEYS[1], newttl)
        """
    }

    private static func cacheEntryScript(_ command: String) -> String {
        """
        redis.call('\(command)', KEYS[1], 'absexp', ARGV[1], 'sldexp', ARGV[2], 'data', ARGV[4])
        if ARGV[3] ~= '-1' then redis.call('EXPIRE', KEYS[1], ARGV[3]) end return 1
        """
    }

    // MARK: Implementations

    /// Returns an operation that runs `body` if the key's value equals `value`, and replies with 0 otherwise.
    private static func ifEqual(_ value: ByteBuffer, _ body: @escaping @Sendable (inout KeyState) -> Reply) -> KeyOperation {
        .change { state throws(CommandError) -> Reply in
            guard try state.string() == value else { return .integer(0) }
            return body(&state)
        }
    }

    private static func ttl(_ argument: ByteBuffer, _ unit: Expiry.Unit) throws(CommandError) -> Duration {
        guard let duration = Expiry.ttl(try argument.parseInteger(), unit) else { throw .notInteger }
        return duration
    }

    private static func removeIfEqual(_ arguments: [ByteBuffer]) throws(CommandError) -> KeyOperation {
        let token = arguments[0]
        return ifEqual(token) { state in
            state.remove()
            return .integer(1)
        }
    }

    private static func expireIfEqual(_ unit: Expiry.Unit) -> @Sendable ([ByteBuffer]) throws(CommandError) -> KeyOperation {
        { arguments throws(CommandError) -> KeyOperation in
            let token = arguments[0]
            let duration = try ttl(arguments[1], unit)
            return ifEqual(token) { state in
                state.expire(after: duration)
                return .integer(1)
            }
        }
    }

    /// Adds to a lock's remaining TTL, or replaces the TTL if the third argument is not 0.
    private static func extend(_ arguments: [ByteBuffer]) throws(CommandError) -> KeyOperation {
        let token = arguments[0]
        let extra = try ttl(arguments[1], .milliseconds)
        let replaces = arguments[2] != ByteBuffer(string: "0")
        return ifEqual(token) { state in
            guard let remaining = state.ttl else {
                return .integer(0)
            }
            let duration = replaces ? extra : remaining + extra
            if duration > .zero {
                state.expire(after: duration)
            }
            return .integer(1)
        }
    }

    private static func reacquire(_ arguments: [ByteBuffer]) throws(CommandError) -> KeyOperation {
        let token = arguments[0]
        let duration = try ttl(arguments[1], .milliseconds)
        return ifEqual(token) { state in
            if duration > .zero {
                state.expire(after: duration)
            }
            return .integer(1)
        }
    }

    private static func addForSeconds(_ arguments: [ByteBuffer]) throws(CommandError) -> KeyOperation {
        let value = arguments[0]
        let duration = try ttl(arguments[1], .seconds)
        guard duration > .zero else {
            throw CommandError("ERR invalid expire time in 'setex' command")
        }
        return .storeIfAbsent(value, ttl: duration, replyIfStored: .ok, replyIfPresent: .null)
    }

    private static func add(_ arguments: [ByteBuffer]) throws(CommandError) -> KeyOperation {
        .add(try arguments[0].parseInteger())
    }

    private static func addIfPresent(_ arguments: [ByteBuffer]) throws(CommandError) -> KeyOperation {
        let add = KeyOperation.add(try arguments[0].parseInteger())
        return .change { state throws(CommandError) -> Reply in
            guard state.exists else { return .null }
            return add.run(&state)
        }
    }

    /// Stores a .NET cache entry as a hash with three fields. The TTL is in seconds, and -1 keeps the current expiry.
    private static func setCacheEntry(_ arguments: [ByteBuffer]) throws(CommandError) -> KeyOperation {
        let absoluteExpiry = arguments[0]
        let slidingExpiry = arguments[1]
        let ttlArgument = arguments[2]
        let data = arguments[3]

        let keepsExpiry = try ttlArgument.parseInteger() == -1
        let duration = try ttl(ttlArgument, .seconds)
        let fields = [
            (ByteBuffer(string: "absexp"), absoluteExpiry),
            (ByteBuffer(string: "sldexp"), slidingExpiry),
            (ByteBuffer(string: "data"), data),
        ]
        return .change { state throws(CommandError) -> Reply in
            var hash = try HashValue(state.value)
            for (name, value) in fields {
                _ = hash.set(name, value)
            }
            if keepsExpiry {
                state.replace(hash.bytes)
            } else {
                state.store(hash.bytes, ttl: duration)
            }
            return .integer(1)
        }
    }
}
