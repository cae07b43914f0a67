import Foundation
import NIOCore
import Testing

@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests commands by checking their exact replies. The expected replies are those of Redis 7.2 unless a comment says otherwise.
@Suite(.realTime) struct CommandTests {
    private func check(_ steps: KeyValuePairs<String, String>, _ conversation: EmbeddedRedisClient? = nil) throws {
        let conversation = try conversation ?? EmbeddedRedisClient()
        for (command, reply) in steps {
            #expect(try conversation.execute(command) == reply, "\(command)")
        }
    }

    @Test func stringCommandsMatchRedis() throws {
        try check([
            "GET k": "$-1|", "SET k v": "+OK|", "get k": "$1|v|", "SET k w NX": "$-1|", "SET k w XX": "+OK|", "SET m w XX": "$-1|",
            "SET k x GET": "$1|w|", "SET k y NX GET": "$1|x|", "SET k y EX": "-ERR syntax error|", "SET k y FOO": "-ERR syntax error|",
            "SET k y EX 0": "-ERR invalid expire time in 'set' command|", "SET k y EX a": "-ERR value is not an integer or out of range|",
            "SET k y EX 1 PX 1": "-ERR syntax error|", "SET k y NX XX": "-ERR syntax error|", "SETNX k z": ":0|", "SETNX n z": ":1|",
            "GETSET n y": "$1|z|", "GETDEL n": "$1|y|", "GETDEL n": "$-1|", "MSET a 1": "+OK|", "SET b 2": "+OK|",
            "MGET a x b": "*3|$1|1|$-1|$1|2|",
            "MSET a": "-ERR wrong number of arguments for 'mset' command|", "APPEND a 23": ":3|", "STRLEN a": ":3|", "STRLEN x": ":0|",
            "GET": "-ERR wrong number of arguments for 'get' command|",
        ])
    }

    @Test func integerCommandsMatchRedis() throws {
        try check([
            "INCR n": ":1|", "INCRBY n 41": ":42|", "DECR n": ":41|", "DECRBY n 50": ":-9|", "GET n": "$2|-9|", "SET n 07": "+OK|",
            "INCR n": "-ERR value is not an integer or out of range|", "SET n 9223372036854775807": "+OK|",
            "INCR n": "-ERR increment or decrement would overflow|", "INCRBY n x": "-ERR value is not an integer or out of range|",
        ])
    }

    @Test func expiryCommandsMatchRedis() throws {
        try check([
            "TTL k": ":-2|", "SET k v": "+OK|", "TTL k": ":-1|", "EXPIRE k 100": ":1|", "TTL k": ":100|", "PTTL k": ":100000|",
            "EXPIRE k 50 NX": ":0|", "EXPIRE k 50 GT": ":0|", "EXPIRE k 50 LT": ":1|", "EXPIRE k 60 XX": ":1|", "INCR c": ":1|",
            "EXPIRE c 9": ":1|", "INCR c": ":2|", "TTL c": ":9|", "PERSIST k": ":1|", "PERSIST k": ":0|", "TTL k": ":-1|",
            "SET k v EX 10": "+OK|", "SET k w KEEPTTL": "+OK|", "TTL k": ":10|", "SET k w": "+OK|", "TTL k": ":-1|", "SETEX k 7 v": "+OK|",
            "TTL k": ":7|", "PSETEX k 7000 v": "+OK|", "TTL k": ":7|", "GETEX k EX 70": "$1|v|", "TTL k": ":70|",
            "GETEX k PERSIST": "$1|v|",
            "TTL k": ":-1|", "GETEX k EX": "-ERR syntax error|", "EXPIRE k -1": ":1|", "EXISTS k": ":0|", "EXPIRE k 1": ":0|",
            "SET k v PXAT 1000": "+OK|", "EXISTS k": ":0|",
            "EXPIRE k 1 NX XX": "-ERR NX and XX, GT or LT options at the same time are not compatible|",
            "EXPIRE k 9223372036854775807": "-ERR invalid expire time in 'expire' command|", "SET k v": "+OK|",
            "PEXPIRE k 9223372036854775807": "-ERR invalid expire time in 'pexpire' command|",
            "PEXPIREAT k 9223372036854775807": ":1|", "EXISTS k": ":1|", "PEXPIREAT k -9223372036854775807": ":1|", "EXISTS k": ":0|",
        ])
    }

    @Test func existsDelAndTypeMatchRedis() async throws {
        try await withMemoryPort { client in
            try await client.check([
                "MSET a 1 b 2": "+OK|", "EXISTS a b a x": ":3|", "DEL a a x": ":1|", "UNLINK b": ":1|", "TYPE b": "+none|",
                "SET b 1": "+OK|",
                "TYPE b": "+string|",
            ])
        }
    }

    /// The removal must be recorded so that a load in progress cannot bring back an older value.
    @Test func deletingMissingKeyStillWritesRemoval() {
        var state = KeyState(nil)
        #expect(KeyOperation.remove.run(&state) == .integer(0))
        guard case .remove = state.change else {
            Issue.record("expected a removal, got \(state.change)")
            return
        }
    }

    @Test func getrangeAndSetrangeMatchRedis() throws {
        try check([
            "SET k HelloWorld": "+OK|", "GETRANGE k 0 4": "$5|Hello|", "GETRANGE k -5 -1": "$5|World|", "GETRANGE k 5 100": "$5|World|",
            "GETRANGE k 4 2": "$0||", "GETRANGE k 0 -100": "$0||", "GETRANGE k -100 1": "$2|He|", "SUBSTR k 0 0": "$1|H|",
            "GETRANGE x 0 1": "$0||",
            "SETRANGE k 5 -": ":10|", "GET k": "$10|Hello-orld|", "SETRANGE k 9 xyz": ":12|", "GET k": "$12|Hello-orlxyz|",
            "SETRANGE n 2 a": ":3|", "STRLEN n": ":3|", "SETRANGE k -1 a": "-ERR offset is out of range|",
            "SETRANGE k 4000000000 a": "-ERR string exceeds maximum allowed size, which is 6291456 bytes here|",
        ])
    }

    @Test func floatIncrementsMatchRedis() throws {
        try check([
            "INCRBYFLOAT f 10.5": "$4|10.5|", "INCRBYFLOAT f 0.1": "$4|10.6|", "INCRBYFLOAT f -5": "$3|5.6|", "SET f 5.0e3": "+OK|",
            "INCRBYFLOAT f 2.0e2": "$4|5200|", "INCRBYFLOAT f x": "-ERR value is not a valid float|",
            "INCRBYFLOAT f inf": "-ERR increment would produce NaN or Infinity|", "HINCRBYFLOAT h a 0.1": "$3|0.1|",
            "HINCRBYFLOAT h a 0.2": "$3|0.3|",
            "HSET h b x": ":1|", "HINCRBYFLOAT h b 1": "-ERR hash value is not a float|",
            "HINCRBYFLOAT h a inf": "-ERR value is NaN or Infinity|",
        ])
    }

    @Test func discardRevertsQueuedSelect() throws {
        try check(["MULTI": "+OK|", "SELECT 1": "+QUEUED|", "DISCARD": "+OK|", "SET k v": "+OK|", "SELECT 0": "+OK|", "GET k": "$1|v|"])
    }

    @Test func commandGetkeysReturnsKeyArguments() throws {
        try check([
            "COMMAND GETKEYS GET k": "*1|$1|k|", "COMMAND GETKEYS GET": "-ERR Invalid number of arguments specified for command|",
            "COMMAND GETKEYS PING": "-ERR The command has no key arguments|",
        ])
    }

    @Test func hashCommandsMatchRedis() throws {
        try check([
            "HSET h a 1 b 2": ":2|", "HSET h a 3 c 4": ":1|", "HMSET h d 5": "+OK|", "HGET h a": "$1|3|", "HGET h x": "$-1|",
            "HMGET h a x d": "*3|$1|3|$-1|$1|5|", "HMGET h a x x x x x x x d": "*9|$1|3|$-1|$-1|$-1|$-1|$-1|$-1|$-1|$1|5|", "HLEN h": ":4|",
            "HEXISTS h b": ":1|", "HDEL h b b x": ":1|",
            "HGETALL h": "*6|$1|a|$1|3|$1|c|$1|4|$1|d|$1|5|", "TYPE h": "+hash|", "MGET h": "*1|$-1|", "HDEL h a c d": ":3|",
            "EXISTS h": ":0|",
            "HSET h a 1": ":1|", "EXPIRE h 9": ":1|", "HSET h a 2": ":0|", "TTL h": ":9|",
            "GET h": "-WRONGTYPE Operation against a key holding the wrong kind of value|", "SET h v": "+OK|",
            "HGET h a": "-WRONGTYPE Operation against a key holding the wrong kind of value|",
            "DEL h": ":1|", "HSET h a 1 b xx": ":2|", "HKEYS h": "*2|$1|a|$1|b|", "HVALS h": "*2|$1|1|$2|xx|", "HSTRLEN h b": ":2|",
            "HSETNX h a 2": ":0|", "HSETNX h c 2": ":1|", "HINCRBY h c 40": ":42|", "HINCRBY h b 1": "-ERR hash value is not an integer|",
            "HSCAN h 0 MATCH [ab]": "*2|$1|0|*4|$1|a|$1|1|$1|b|$2|xx|", "HSCAN h 0 MATCH a NOVALUES": "*2|$1|0|*1|$1|a|",
            "HSCAN h x": "-ERR invalid cursor|",
            "HRANDFIELD x": "$-1|", "HRANDFIELD x 3": "*0|", "HDEL h b c": ":2|", "HRANDFIELD h": "$1|a|",
            "HRANDFIELD h -2 WITHVALUES": "*4|$1|a|$1|1|$1|a|$1|1|",
            "HSET h a": "-ERR wrong number of arguments for 'hset' command|",
            "HSET h a 1 b": "-ERR wrong number of arguments for 'hset' command|",
        ])
    }

    @Test func listCommandsMatchRedis() throws {
        try check([
            "RPUSH l a b": ":2|", "LPUSH l c d": ":4|", "LRANGE l 0 -1": "*4|$1|d|$1|c|$1|a|$1|b|", "LRANGE l -2 9": "*2|$1|a|$1|b|",
            "LRANGE l 2 1": "*0|", "LRANGE x 0 1": "*0|", "LRANGE l a 1": "-ERR value is not an integer or out of range|", "LLEN l": ":4|",
            "LINDEX l 0": "$1|d|", "LINDEX l -1": "$1|b|", "LINDEX l 4": "$-1|", "LINDEX l -5": "$-1|", "TYPE l": "+list|",
            "EXPIRE l 9": ":1|", "LPOP l": "$1|d|", "RPOP l": "$1|b|", "TTL l": ":9|", "LPUSH l x": ":3|", "LTRIM l 0 1": "+OK|",
            "LPOP l 0": "*0|", "RPOP l 9": "*2|$1|c|$1|x|", "EXISTS l": ":0|", "LPOP l": "$-1|", "LPOP l 1": "*-1|",
            "LPOP l -1": "-ERR value is out of range, must be positive|", "LPUSH l a": ":1|", "LTRIM l 5 6": "+OK|", "EXISTS l": ":0|",
            "LPUSH l a": ":1|", "GET l": "-WRONGTYPE Operation against a key holding the wrong kind of value|", "MGET l": "*1|$-1|",
            "HGET l a": "-WRONGTYPE Operation against a key holding the wrong kind of value|", "SET l v": "+OK|",
            "LPUSH l a": "-WRONGTYPE Operation against a key holding the wrong kind of value|", "BLPOP l -1": "-ERR timeout is negative|",
            "BLPOP l x": "-ERR timeout is not a float or out of range|",
        ])
    }

    @Test func setAndSortedSetCommandsMatchRedis() throws {
        try check([
            "SADD s a b a": ":2|", "SADD s b c": ":1|", "SCARD s": ":3|", "SISMEMBER s a": ":1|", "SRANDMEMBER x": "$-1|",
            "SRANDMEMBER x -9": "*0|", "SISMEMBER s x": ":0|",
            "SREM s a b x": ":2|", "SMEMBERS s": "*1|$1|c|", "TYPE s": "+set|", "SSCAN s 0 MATCH c": "*2|$1|0|*1|$1|c|", "SPOP s": "$1|c|",
            "EXISTS s": ":0|", "SPOP s": "$-1|", "SPOP s 2": "*0|", "SADD s a": ":1|", "SPOP s 2": "*1|$1|a|", "GET s": "$-1|",
            "HSET s a 1": ":1|", "SADD s a": "-WRONGTYPE Operation against a key holding the wrong kind of value|",
            "ZADD s 1 a": "-WRONGTYPE Operation against a key holding the wrong kind of value|", "ZADD z 1 a 2.5 b 2 c": ":3|",
            "ZADD z 3 a 9 d": ":1|", "ZADD z CH 4 a 9 d": ":1|", "ZADD z NX 5 a 1 e": ":1|", "ZADD z XX 5 a 1 f": ":0|",
            "ZADD z GT 4 a 6 b": ":0|", "ZADD z LT 9 a": ":0|", "ZADD z INCR 2 a": "$1|7|", "ZADD z NX INCR 2 a": "$-1|",
            "ZADD z NX XX 1 a": "-ERR XX and NX options at the same time are not compatible|",
            "ZADD z NX GT 1 a": "-ERR GT, LT, and/or NX options at the same time are not compatible|",
            "ZADD z INCR 1 a 2 b": "-ERR INCR option supports a single increment-element pair|",
            "ZADD z 1": "-ERR wrong number of arguments for 'zadd' command|", "ZADD z 1 a 2": "-ERR syntax error|",
            "ZADD z x a": "-ERR value is not a valid float|", "ZINCRBY z 0.5 a": "$3|7.5|", "ZSCORE z a": "$3|7.5|", "ZSCORE z x": "$-1|",
            "ZCARD z": ":5|", "ZCOUNT z 2 6": ":2|", "ZCOUNT z (2 (6": ":0|", "ZCOUNT z -inf +inf": ":5|",
            "ZCOUNT z x 1": "-ERR min or max is not a float|", "ZRANGE z 0 -1": "*5|$1|e|$1|c|$1|b|$1|a|$1|d|",
            "ZRANGE z 0 1 REV WITHSCORES": "*4|$1|d|$1|9|$1|a|$3|7.5|", "ZRANGE z 2 (9 BYSCORE": "*3|$1|c|$1|b|$1|a|",
            "ZRANGE z 9 2 BYSCORE REV LIMIT 1 2": "*2|$1|a|$1|b|",
            "ZRANGE z 0 1 LIMIT 0 1": "-ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX|",
            "ZREVRANGE z 0 0 WITHSCORES": "*2|$1|d|$1|9|", "ZRANGEBYSCORE z 2 6 WITHSCORES LIMIT 0 1": "*2|$1|c|$1|2|",
            "ZREVRANGEBYSCORE z +inf -inf LIMIT 0 -1": "*5|$1|d|$1|a|$1|b|$1|c|$1|e|", "ZRANGEBYSCORE z 1 2 FOO": "-ERR syntax error|",
            "ZREM z a x": ":1|", "ZREMRANGEBYRANK z 0 0": ":1|", "ZREMRANGEBYSCORE z -inf 6": ":2|",
            "ZRANGE z 0 -1 WITHSCORES": "*2|$1|d|$1|9|", "TYPE z": "+zset|", "ZADD z 1797997418497.5 t": ":1|",
            "ZSCAN z 0 MATCH t": "*2|$1|0|*2|$1|t|$15|1797997418497.5|", "ZREMRANGEBYRANK z 0 -1": ":2|", "EXISTS z": ":0|",
            "ZADD z XX 1 a": ":0|", "EXISTS z": ":0|",
        ])
        try check([
            "SADD s a": ":1|", "ZADD z 1 a 2 b": ":2|",
            "HELLO 3":
                "%7|$6|server|$5|redis|$7|version|$5|7.2.4|$5|proto|:3|$2|id|:1|$4|mode|$10|standalone|$4|role|$6|master|$7|modules|*0|",
            "SMEMBERS s": "~1|$1|a|", "ZSCORE z a": ",1|", "ZRANGE z 0 0 WITHSCORES": "*1|*2|$1|a|,1|", "ZINCRBY z 0.5 a": ",1.5|",
        ])
    }

    @Test func connectionCommandsMatchRedis() throws {
        try check([
            "PING": "+PONG|", "PING a": "$1|a|", "ECHO a": "$1|a|", "SELECT 1": "+OK|", "SET k v": "+OK|", "SELECT 0": "+OK|",
            "EXISTS k": ":0|",
            "SELECT 2": "-ERR DB index is out of range|", "CLIENT ID": ":1|", "CLIENT GETNAME": "$-1|", "CLIENT SETNAME me": "+OK|",
            "CLIENT GETNAME": "$2|me|", "CLIENT SETINFO LIB-NAME x": "+OK|", "HELLO 4": "-NOPROTO unsupported protocol version|",
            "GET k": "$-1|",
            "HELLO 3 SETNAME you":
                "%7|$6|server|$5|redis|$7|version|$5|7.2.4|$5|proto|:3|$2|id|:1|$4|mode|$10|standalone|$4|role|$6|master|$7|modules|*0|",
            "GET k": "_|", "HSET h a 1": ":1|", "HRANDFIELD h 1 WITHVALUES": "*1|*2|$1|a|$1|1|", "CLIENT GETNAME": "$3|you|",
            "RESET": "+RESET|", "GET k": "$-1|",
        ])
    }

    @Test func commandsRequireAuthenticationWhenPasswordIsSet() throws {
        let conversation = try EmbeddedRedisClient(password: "sesame")
        try check(
            [
                "GET k": "-NOAUTH Authentication required.|", "FOO": "-NOAUTH Authentication required.|",
                "AUTH wrong": "-WRONGPASS invalid username-password pair or user is disabled.|",
                "AUTH other sesame": "-WRONGPASS invalid username-password pair or user is disabled.|", "AUTH sesame": "+OK|",
                "GET k": "$-1|",
                "RESET": "+RESET|", "GET k": "-NOAUTH Authentication required.|", "AUTH default sesame": "+OK|", "GET k": "$-1|",
            ],
            conversation
        )
        let other = try EmbeddedRedisClient(password: "sesame")
        #expect(try other.execute("HELLO 3").hasPrefix("-NOAUTH HELLO must be called"))
        #expect(try other.execute("HELLO 3 AUTH default sesame").hasPrefix("%7|"))
        // An unauthenticated client may only send small commands.
        let unauthenticated = try EmbeddedRedisClient(password: "sesame")
        #expect(try unauthenticated.send("*11\r\n") == "-ERR Protocol error: unauthenticated multibulk length\r\n")
        #expect(!unauthenticated.isOpen)
    }

    @Test func unsupportedCommandsAndHTTPRequestsAreRejected() throws {
        try check([
            "XADD s a": "-NOTSUPPORTED PeerCache does not support streams|",
            "MIGRATE a 1 k 0 1": "-NOTSUPPORTED PeerCache does not support dumping, restoring or migrating keys|",
            "CLUSTER SLOTS": "-ERR This instance has cluster support disabled|",
            "FOO a b": "-ERR unknown command 'FOO', with args beginning with: 'a' 'b' |",
            "EVALSHA 00 0": "-NOSCRIPT No matching script. Please use EVAL.|",

        ])
        let page = try EmbeddedRedisClient()
        #expect(try page.send("POST / HTTP/1.1\r\nHost: a\r\n\r\nSET k v\r\n") == "")
        #expect(!page.isOpen)
        let other = try EmbeddedRedisClient()
        #expect(try other.send("GET / HTTP/1.1\r\nHost: a\r\n\r\nSET k v\r\n") == "-ERR wrong number of arguments for 'get' command\r\n")
        #expect(!other.isOpen)
    }

    @Test func knownScriptRunsThroughEvalAndEvalsha() throws {
        let conversation = try EmbeddedRedisClient()
        let release = "if redis.call('get', KEYS[1]) == ARGV[1]\nthen return redis.call('del', KEYS[1]) else return 0 end"
        #expect(try conversation.execute("SET lock me") == "+OK|")
        #expect(try conversation.ask(["EVAL", release, "1", "lock", "you"]) == ":0|")
        let digest = Script.digest(release.utf8)
        #expect(try conversation.execute("SCRIPT EXISTS \(digest) 00") == "*2|:1|:0|")
        #expect(try conversation.execute("EVALSHA \(digest) 1 lock me") == ":1|")
        #expect(try conversation.execute("EXISTS lock") == ":0|")
    }

    /// An oversized value returns an error and keeps the old value. The connection stays open.
    @Test func oversizedArgumentsAreRejectedWithoutDisconnecting() throws {
        var limits = ServerLimits()
        limits.valueBytesMax = 64 << 10
        limits.valueLimitMessage = "the limit is 65536"
        let conversation = try EmbeddedRedisClient(limits: limits)
        let long = String(repeating: "v", count: 64 << 10 + 1)
        #expect(try conversation.execute("SET k v") == "+OK|")
        #expect(
            try conversation.ask(["SET", "k", long])
                == "-ERR an argument is \(long.utf8.count) bytes; the limit is 65536|"
        )
        #expect(try conversation.execute("GET k") == "$1|v|")
        let key = String(repeating: "k", count: 1025)
        #expect(try conversation.ask(["GET", key]) == "$-1|")
        #expect(try conversation.ask(["SET", key, "v"]) == "-ERR the key is 1025 bytes; the limit is 1024|")
        #expect(
            try conversation.ask(["MGET"] + [String](repeating: "k", count: 100_000)).hasPrefix("-ERR the command has too many arguments")
        )
        #expect(try conversation.execute("PING") == "+PONG|")
    }

    @Test func oversizedWriteChangesNothing() throws {
        var limits = ServerLimits()
        limits.valueBytesMax = 64 << 10
        limits.valueLimitMessage = "the limit is 65536"
        let conversation = try EmbeddedRedisClient(limits: limits)
        let one = String(repeating: "a", count: 40_000)
        let other = "b" + one
        for (command, ttlCommand) in [(["RPUSH", "l"], "TTL l"), (["SADD", "s"], "TTL s"), (["ZADD", "z", "1"], "TTL z")] {
            #expect(try conversation.ask(command + [one]) == ":1|")
            let refusal = try conversation.ask(command + [other])
            #expect(refusal.hasPrefix("-ERR the value would be 80"), "\(refusal)")
            #expect(refusal.hasSuffix(" bytes; the limit is 65536|"), "\(refusal)")
            // Use `TTL` to check that the key still exists. A command that reads a large collection would run in a task, and
            // `EmbeddedRedisClient` does not wait for tasks.
            #expect(try conversation.execute(ttlCommand) == ":-1|")
        }
        #expect(try conversation.ask(["HSET", "h", "a", one]) == ":1|")
        #expect(try conversation.ask(["HSET", "h", "b", one]).hasPrefix("-ERR the value would be 80"))
        #expect(try conversation.execute("TTL h") == ":-1|")
        #expect(try conversation.ask(["SET", "k", "v"]) == "+OK|")
        let longest = String(repeating: "a", count: limits.valueBytesMax)
        #expect(try conversation.ask(["APPEND", "k", longest]).hasPrefix("-ERR the value would be 65537"))
        #expect(try conversation.execute("GET k") == "$1|v|")
    }

    @Test func saddOfExistingMembersDoesNotWrite() throws {
        let store = MemoryStore()
        let conversation = try EmbeddedRedisClient(RedisServer(databases: [.init(name: "0", store: store)], password: nil))
        try check(["SADD s a b": ":2|", "SADD s b a": ":0|"], conversation)
        #expect(store.writeCount == 1)
    }

    /// `ZADD` must look up each member in the index. A linear search would exceed the test's time limit.
    @Test(.timeLimit(.minutes(1))) func zaddOfManyUnchangedMembersIsFast() throws {
        let conversation = try EmbeddedRedisClient()
        let members = (0..<30_000).flatMap { ["1", "m\($0)"] }
        #expect(try conversation.ask(["ZADD", "z"] + members) == ":30000|")
        #expect(try conversation.ask(["ZADD", "z"] + members) == ":0|")
    }

    @Test func commandTableIsConsistent() throws {
        let commands = CommandTable.all.commands
        #expect(commands.count < 200)
        for command in commands {
            #expect(CommandTable.all.find(command.name.lowercased())?.name == command.name)
            #expect(command.arity.signedCount != 0)
            #expect(!command.summary.isEmpty)
            #expect(command.keys.step == 0 || command.keys.first == 1)
            #expect(!UnsupportedCommands.all.contains { $0.value.contains(command.name) })
        }
        let conversation = try EmbeddedRedisClient()
        #expect(try conversation.execute("COMMAND COUNT") == ":\(commands.count)|")
        #expect(try conversation.execute("COMMAND INFO get") == "*1|*10|$3|get|:2|*2|+readonly|+fast|:1|:1|:1|*0|*0|*0|*0|")
        #expect(try conversation.execute("COMMAND GETKEYS MSET a 1 b 2") == "*2|$1|a|$1|b|")
        #expect(try conversation.execute("COMMAND DOCS get").hasPrefix("*2|$3|get|*4|$7|summary|"))
    }

    @Test func manualListsAllCommands() throws {
        let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent("../../..").standardized
        let file = root.appendingPathComponent("docs/reference/redis-commands.md")
        let page = try String(contentsOf: file, encoding: .utf8)
        let table = page.components(separatedBy: "<!-- The tests compare")[1].components(separatedBy: "\n\n")[0]
        #expect(
            table.split(separator: "\n").dropFirst(3).map(String.init)
                == CommandTable.all.commands.map { "| `\($0.name)` | \($0.summary) |" }
        )
    }
}
