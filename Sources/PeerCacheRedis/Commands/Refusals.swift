/// The Redis commands that PeerCache does not support, grouped by feature. Their errors use the custom prefix `NOTSUPPORTED` because some
/// clients hide errors that start with `ERR`.
enum Refusals {
    static let all: KeyValuePairs<String, [String]> = [
        "queues, and of lists and sets only what caches, locks and rate limiters need": [
            "BLMOVE", "BLMPOP", "BRPOP", "BRPOPLPUSH", "BZMPOP", "BZPOPMAX", "BZPOPMIN", "LINSERT", "LMOVE", "LMPOP", "LPOS", "LPUSHX",
            "LREM", "LSET", "RPOPLPUSH", "RPUSHX", "SDIFF", "SDIFFSTORE", "SINTER", "SINTERCARD", "SINTERSTORE", "SMISMEMBER", "SMOVE",

            "SUNION", "SUNIONSTORE", "ZDIFF", "ZDIFFSTORE", "ZINTER", "ZINTERCARD", "ZINTERSTORE", "ZLEXCOUNT", "ZMPOP", "ZMSCORE",
            "ZPOPMAX", "ZPOPMIN", "ZRANDMEMBER", "ZRANGEBYLEX", "ZRANGESTORE", "ZRANK", "ZREMRANGEBYLEX", "ZREVRANGEBYLEX", "ZREVRANK",
            "ZUNION", "ZUNIONSTORE",
        ],
        "places on a map": [
            "GEOADD", "GEODIST", "GEOHASH", "GEOPOS", "GEORADIUS", "GEORADIUSBYMEMBER", "GEORADIUSBYMEMBER_RO", "GEORADIUS_RO", "GEOSEARCH",
            "GEOSEARCHSTORE",
        ],
        "streams": [
            "XACK", "XADD", "XAUTOCLAIM", "XCLAIM", "XDEL", "XGROUP", "XINFO", "XLEN", "XPENDING", "XRANGE", "XREAD", "XREADGROUP",
            "XREVRANGE", "XSETID", "XTRIM",
        ],
        "channels": [
            "PSUBSCRIBE", "PUBLISH", "PUBSUB", "PUNSUBSCRIBE", "SPUBLISH", "SSUBSCRIBE", "SUBSCRIBE", "SUNSUBSCRIBE", "UNSUBSCRIBE",
        ],
        "bitmaps and HyperLogLogs": [
            "BITCOUNT", "BITFIELD", "BITFIELD_RO", "BITOP", "BITPOS", "GETBIT", "PFADD", "PFCOUNT", "PFDEBUG", "PFMERGE", "PFSELFTEST",
            "SETBIT",
        ],
        "functions": ["FCALL", "FCALL_RO", "FUNCTION"],
        "replication by the Redis protocol": [
            "FAILOVER", "PSYNC", "REPLCONF", "REPLICAOF", "ROLE", "SENTINEL", "SLAVEOF", "SYNC", "WAIT", "WAITAOF",
        ],
        "files": ["BGREWRITEAOF", "BGSAVE", "LASTSAVE", "SAVE"],
        "form of values to move them by": ["DUMP", "MIGRATE", "RESTORE", "RESTORE-ASKING"],
        "way to move keys between databases; COPY stores them in another one": ["MOVE", "SWAPDB"],
        "sorting, and no comparing of texts": ["LCS", "SORT", "SORT_RO"],
        "users but `default`": ["ACL"],
        "modules": ["MODULE"],
        "log of slow commands; its metrics have the times": ["LATENCY", "SLOWLOG"],
        "way for clients to watch or to stop the server": ["DEBUG", "LOLWUT", "MONITOR", "SHUTDOWN"],
    ]

    private static let whats: [String: String] = Dictionary(
        all.flatMap { what, names in names.map { ($0, what) } }, uniquingKeysWith: { first, _ in first })

    /// Returns the error for a command that is not in the ``CommandTable``.
    static func error(for arguments: Arguments) -> CommandError {
        let name = arguments.text(0)
        if let what = whats[name.uppercased()] { return CommandError("NOTSUPPORTED PeerCache has no \(what)") }
        if ["ASKING", "CLUSTER", "READONLY", "READWRITE"].contains(name.uppercased()) {
            return CommandError("ERR This instance has cluster support disabled")
        }
        var shown = ""
        for index in 1..<max(1, arguments.count) where shown.utf8.count < 128 {
            shown += "'\(arguments.withBytes(index) { String(decoding: $0.prefix(128 - shown.utf8.count), as: UTF8.self) })' "
        }
        return CommandError("ERR unknown command '\(String(name.unicodeScalars.prefix(128)))', with args beginning with: \(shown)")
    }
}
