import NIOCore
import PeerCache
import Testing

@testable import PeerCacheRedis
import PeerCacheTestTraits

#if Lua
/// Tests Lua scripts. The expected replies are those of Redis 7.2 unless a comment says otherwise.
@Suite(.realTime) struct ScriptTests {
    /// Lua code for a table that has only 30 elements but a length of 2^29.
    static let sparseTable = "local t = {" + (0..<30).map { "[\(1 << $0)] = 1" }.joined(separator: ", ") + "}"

    private func check(_ steps: KeyValuePairs<String, String>, keys: [String] = ["k"], arguments: [String] = ["a", "2"]) async throws {
        try await withMemoryPort { client in
            for (script, reply) in steps {
                try await client.write(["EVAL", script, "\(keys.count)"] + keys + arguments)
                let found = try await client.text()
                #expect(found == reply, "\(script)")
            }
        }
    }

    @Test func luaValuesConvertToReplies() async throws {
        try await check([
            "return 1": ":1|", "return 3.7": ":3|", "return 'x'": "$1|x|", "return true": ":1|", "return false": "$-1|",
            "return nil": "$-1|",
            "return {KEYS[1], ARGV[2], #ARGV, {1}, false}": "*5|$1|k|$1|2|:2|*1|:1|$-1|", "return {1, nil, 3}": "*1|:1|",
            "return redis.status_reply('FINE')": "+FINE|", "return redis.error_reply('NO way')": "-NO way|",
            "return redis.error_reply('way')": "-ERR way|", "return {ok = 'FINE'}": "+FINE|", "return {err = 'NO way'}": "-NO way|",
            "return redis.sha1hex('')": "$40|da39a3ee5e6b4b0d3255bfef95601890afd80709|",
            "return cjson.encode({1, {a = 'b'}, cjson.null})": "$18|[1,{\"a\":\"b\"},null]|",
            "return cjson.decode('[{\"a\": \"\\\\u00e9\"}]')[1].a": "$2|é|",
            "return #cjson.encode(cjson.decode('[1.5, true, {}]'))": ":13|",
        ])
    }

    @Test func statusAndErrorMayBeginWithACombiningMark() async throws {
        let text = "\u{301}9000000000000000000"
        try await withMemoryPort { client async throws in
            #expect(try await client.eval("return {ok = '\(text)'}") == .status(text))
            #expect(try await client.eval("return {err = '\(text)'}") == .error(text))
        }
    }

    @Test(arguments: ["ok", "err"]) func statusesAndErrorsCountTowardsTheResultLimit(field: String) async throws {
        let script = "local s, t, u = {\(field) = ''}, {}, {} for i = 1, 1000 do t[i] = s end for i = 1, 300 do u[i] = t end return u"
        try await withMemoryPort { client in
            let isRefused = try await client.eval(script).isError
            #expect(isRefused)
        }
    }

    @Test func scriptsCanCallCommands() async throws {
        try await check([
            "return redis.call('get', KEYS[1])": "$-1|", "return redis.call('set', KEYS[1], 5)": "+OK|",
            "return redis.call('incrby', KEYS[1], ARGV[2]) + 1": ":8|", "return redis.call('get', KEYS[1])": "$1|7|",
            "if redis.call('exists', KEYS[1]) == 1 then redis.call('expire', KEYS[1], 9) end return redis.call('ttl', KEYS[1])": ":9|",
            "return redis.call('hset', KEYS[1], 'f', 1)":
                "-WRONGTYPE Operation against a key holding the wrong kind of value script: \(Script.digest("return redis.call('hset', KEYS[1], 'f', 1)".utf8)), on @user_script:1.|",
            "return redis.pcall('hset', KEYS[1], 'f', 1)": "-WRONGTYPE Operation against a key holding the wrong kind of value|",
            "return redis.pcall('xadd', KEYS[1], 1)": "-NOTSUPPORTED PeerCache does not support streams|",
            "return redis.pcall('get')": "-ERR Wrong number of args calling Redis command from script|",
            "return redis.pcall('keys', '*')": "-ERR This Redis command is not allowed from script|",
            // Writes that precede an error are kept.
            "redis.call('set', KEYS[1], 'new') return redis.pcall('incr', KEYS[1])": "-ERR value is not an integer or out of range|",
            "return redis.call('get', KEYS[1])": "$3|new|",
            "return redis.call('time')[1] == redis.call('time')[1]": ":1|",
        ])
    }

    @Test func scriptsCanUseMultipleKeys() async throws {
        try await check(
            [
                "for index, key in ipairs(KEYS) do redis.call('set', key, index) end return #KEYS": ":3|",
                "return redis.call('mget', KEYS[1], KEYS[2], KEYS[3])": "*3|$1|1|$1|2|$1|3|",
                "local sum = 0 for _, key in ipairs(KEYS) do sum = sum + redis.call('getdel', key) end return sum": ":6|",
                "return redis.call('exists', unpack(KEYS))": ":0|",
                // The script builds the name of a key that is not in `KEYS`.
                "redis.call('set', KEYS[1] .. ':count', 4) return redis.call('incr', KEYS[1] .. ':count')": ":5|",
            ],
            keys: ["a", "b", "c"],
            arguments: []
        )
    }

    /// A script may use only a limited number of undeclared keys, but that limit does not apply to declared keys. Here, the script declares
    /// more keys than the limit, and declares each key twice.
    @Test func scriptsCanDeclareManyKeys() async throws {
        try await check(
            [
                "for index, key in ipairs(KEYS) do redis.call('incr', key) end return #KEYS": ":600|",
                "local sum = 0 for _, key in ipairs(KEYS) do sum = sum + redis.call('get', key) end return sum": ":1200|",
            ],
            keys: (0..<600).map { "k\($0 % 300)" },
            arguments: []
        )
    }

    @Test func maximumExpiryDoesNotOverflow() async throws {
        try await check([
            "redis.call('set', KEYS[1], 1) redis.call('pexpireat', KEYS[1], '9223372036854775807') return redis.call('expiretime', KEYS[1]) > 0":
                ":1|"
        ])
    }

    @Test func scriptsCannotModifyGlobalsOrEscapeSandbox() async throws {
        try await withMemoryPort { client in
            for script in [
                "x = 1", "string.rep = nil", "_G.redis = nil", "getmetatable('').__index = nil", "rawset(_G, 'x', 1)", "os.exit()",
                "io.open('/')",
            ] {
                try await client.write(["EVAL", script, "0"])
                #expect(try await client.text().hasPrefix("-ERR user_script:1:"), "\(script)")
            }
            #expect(try await client.eval("return ('x'):rep(2)") == .string("xx"))
        }
    }

    @Test(arguments: [
        ("string.match('a:b:c ' .. ('x'):rep(194), '(%w+):(%w+):(%w+)')", "a,b,c"),
        ("#string.match(' ' .. ('x'):rep(1100), '^%s*(.-)%s*$')", "1100"), ("string.find('a.b', '.', 1, true)", "2,2"),
        ("string.find('hello', 'l+', -3)", "3,4"), ("string.find('abc', '', 10)", "4,3"), ("string.find('k=v', '(%a)=()')", "1,2,k,3"),
        ("string.match('f(a(b))c', '%b()')", "(a(b))"), ("string.match('THE cat', '%f[%l]%a+')", "cat"),
        ("string.match('abcabd', '(a.)c%1')", "ab"), ("string.match('a]-z', '[]-]+')", "]-"), ("string.match('ab1', '[^a-c]?$')", "1"),
        ("string.gsub('abc', '', '-')", "-a-b-c-,4"), ("string.gsub('aaa', '^a', 'b')", "baa,1"),
        ("string.gsub('ab', '%w', '%0%%', 1)", "a%b,1"),
        ("string.gsub('a b', '(%w) (%w)', '%2 %1')", "b a,1"), ("string.gsub('ab', '.', {a = 1})", "1b,2"),
        ("string.gsub('ab', '.', string.upper)", "AB,2"), ("select(2, pcall(string.find, 'a', '[a'))", "malformed pattern (missing ']')"),
    ]) func patternsMatchAsInLua(expression: String, results: String) async throws {
        try await withMemoryPort { client in
            let reply = try await client.eval("return table.concat({\(expression)}, ',')")
            #expect(reply == .string(results))
        }
    }

    @Test func tableFunctionsMoveLongRanges() async throws {
        try await check([
            """
            local t = {} for i = 1, 9000 do t[i] = i end
            table.insert(t, 2, 0)
            return {table.remove(t, 1), #t, t[1], t[2], t[9000], table.remove(t), table.foreachi(t, function(i, v) return i == 3 and v or nil end)}
            """: "*7|:1|:9000|:0|:2|:9000|:9000|:3|"
        ])
    }

    @Test func numbersAreSentInTheirShortestForm() async throws {
        try await check([
            "return redis.call('echo', 0.1)": "$3|0.1|", "return redis.call('echo', 0.1 + 0.2)": "$19|0.30000000000000004|",
            "return redis.call('echo', 1e15)": "$16|1000000000000000|", "return redis.call('echo', -1 / 0)": "$4|-inf|",
        ])
    }

    @Test func randomNumbersDifferUnlessSeeded() async throws {
        let numbers = "return {math.random(1e9), math.random(5, 1e9), tostring(math.random())}"
        try await withMemoryPort { client async throws in
            #expect(try await client.eval(numbers) != client.eval(numbers))
            #expect(try await client.eval("math.randomseed(7) " + numbers) == client.eval("math.randomseed(7) " + numbers))
        }
    }

    /// The scripts get a generous time limit. Otherwise, a script on a busy machine could time out before it reached the memory limit.
    @Test(arguments: [
        ("local text = 'x' while true do text = text .. text end", false),
        ("local t = {} while true do t[#t + 1] = string.rep('x', 1e6) .. #t end", false),
        ("local kept = ('x'):rep(1000):rep(9000) for i = 1, 12 do local garbage = kept .. i end", true),
    ]) func onlyLiveDataCountsTowardsTheMemoryLimit(script: String, fits: Bool) {
        switch LuaStates().run(Script(Array(script.utf8)), keys: [], arguments: [], within: .seconds(60), { _ in nil }) {
        case .returned:
            #expect(fits)
        case .outOfMemory:
            #expect(!fits)
        case let end:
            Issue.record("\(end)")
        }
    }

    @Test func scriptThatExceedsALimitWritesNothing() async throws {
        try await withMemoryPort { client in
            for ending in ["while true do end", "local text = 'x' while true do text = text .. text end"] {
                #expect(try await client.eval("redis.call('mset', KEYS[1], 1, KEYS[2], 1) " + ending, keys: ["a", "b"]).isError)
                try await client.expect("EXISTS a b", .integer(0))
            }
        }
    }

    @Test(arguments: [
        ("while true do end", "ran for more than"), ("while true do pcall(function() while true do end end) end", "ran for more than"),
        ("return (('x'):rep(1e5)):rep(1e4)", "the script"),
        ("return string.find(string.rep('a', 1e6), '.-.-b')", "ran for more than"), ("return string.rep('', 1e18)", ""),
        ("return string.gsub(('a'):rep(1e5), '(x?)', ('%1'):rep(1e5))", "ran for more than"),
        ("return string.find(('a'):rep(2e6), ('a'):rep(1e6) .. 'b', 1, true)", "ran for more than"),
        ("return string.find('a', ('a?'):rep(1000))", "too complex"),
        ("\(ScriptTests.sparseTable) table.remove(t, 1)", "ran for more than"),
        ("\(ScriptTests.sparseTable) table.insert(t, 1, 1)", "ran for more than"),
        ("\(ScriptTests.sparseTable) table.foreachi(t, math.randomseed)", "ran for more than"),
        ("table.insert({}, -2147483648, 1)", "out of bounds"), ("local t = {} t[1] = t return t", "too deep"),
        ("local t = {} for i = 1, 1e6 do t[i] = i % 2 == 0 and 'a' or 'b' end table.sort(t) return 1", ""),
        ("local t = {} for i = 1, 7999 do t[i] = i end return redis.call('echo', unpack(t))", "Wrong number of args"),
        ("return \u{1B}Lua", "compiling"), ("x x", "compiling"),
    ]) func scriptsCannotExceedResourceLimits(script: String, error: String) async throws {
        let server = RedisServer(databases: [.init(name: "0", store: MemoryStore())], password: nil)
        let run = ScriptRun(script: Script(Array(script.utf8)), keys: [], arguments: [], isReadOnly: false, database: 0, server: server)
        let reply = await AtomicRunner.run(run.command, on: server)
        if case .error(let text) = reply {
            #expect(text.contains(error), "\(text)")
        } else {
            #expect(error == "", "\(reply)")
        }
        // The interpreter pool must still work for the next script.
        #expect(server.luaStates.compilationError(in: Script(Array("return 1".utf8))) == nil)
    }

    @Test func evalshaRunsLoadedScripts() async throws {
        let script = "return redis.call('incr', KEYS[1]) * 2"
        let digest = Script.digest(script.utf8)
        let unknown = "-NOSCRIPT No matching script. Please use EVAL.|"
        try await withMemoryPort { client in
            try await client.check(["EVALSHA \(digest) 1 k": unknown])
            // The second command is sent before the first is answered.
            try await client.send("SCRIPT LOAD \"\(script)\"\r\nEVALSHA \(digest.uppercased()) 1 k\r\n")
            try await client.expectReply(.string(digest))
            try await client.expectReply(.integer(2))
            try await client.write("EVALSHA_RO \(digest) 1 k")
            #expect(try await client.text().hasPrefix("-ERR Write commands are not allowed from read-only scripts."))
            try await client.check(["SCRIPT EXISTS \(digest) 00": "*2|:1|:0|", "SCRIPT FLUSH": "+OK|", "EVALSHA \(digest) 1 k": unknown])
            try await client.write(["SCRIPT", "LOAD", "x x"])
            #expect(try await client.text().hasPrefix("-ERR Error compiling script (new function): user_script:1:"))
            try await client.check([
                "SCRIPT EXISTS \(Script.digest("x x".utf8))": "*1|:0|",
                "EVAL x 2 k": "-ERR Number of keys can't be greater than number of args|",
            ])
        }
    }

    /// Eight concurrent callers increment the same key with a script that reads it and then writes it.
    @Test func concurrentScriptsLoseNoIncrements() async throws {
        let server = RedisServer(databases: [.init(name: "0", store: MemoryStore(isOwner: false))], password: nil)
        let script = Script(Array("local n = redis.call('get', KEYS[1]) or 0 redis.call('set', KEYS[1], n + 1) return n + 1".utf8))
        await withTaskGroup(of: Void.self) { group in
            for _ in 0..<8 {
                group.addTask {
                    for _ in 0..<50 {
                        let run = ScriptRun(
                            script: script,
                            keys: [Array("n".utf8)],
                            arguments: [],
                            isReadOnly: false,
                            database: 0,
                            server: server
                        )
                        _ = await AtomicRunner.run(run.command, on: server)
                    }
                }
            }
        }
        #expect(try await server.store(0).get(Array("n".utf8))?.value == ByteBuffer(string: "400"))
    }
}
#endif

/// Tests the recognition of scripts that have a native implementation.
@Suite(.realTime) struct KnownScriptTests {
    /// The arguments are the same script, formatted in the styles of different client libraries.
    @Test(arguments: [
        "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end",
        "if redis.call(\"GET\",KEYS[1])==ARGV[1] then\n    return redis.call(\"DEL\",KEYS[1])\nelse\n    return 0\nend\n",
        "-- release\nif redis.call(\"get\", KEYS[1]) == ARGV[1] then return redis.call(\"del\", KEYS[1]) end return 0",
        "--[[ release\n the lock ]] if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]); end; return 0;",
    ]) func knownScriptIsFoundRegardlessOfFormatting(text: String) {
        #expect(KnownScript.find(Array(text.utf8)) != nil)
    }

    @Test func scriptWithDifferentLogicIsNotFound() {
        #expect(
            KnownScript.find(
                Array("if redis.call('get', KEYS[1]) ~= ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end".utf8)
            ) == nil
        )
    }
}
