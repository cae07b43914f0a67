/// The Redis commands that PeerCache does not support, grouped by feature. Their errors use the custom prefix `NOTSUPPORTED` because some
/// clients hide errors that start with `ERR`.
enum UnsupportedCommands {
    static let all: KeyValuePairs<String, [String]> = [
        "queues, or list and set commands beyond those that caches, locks and rate limiters need": [
            "BLMOVE", "BLMPOP", "BRPOP", "BRPOPLPUSH", "BZMPOP", "BZPOPMAX", "BZPOPMIN", "LINSERT", "LMOVE", "LMPOP", "LPOS", "LPUSHX",
            "LREM", "LSET", "RPOPLPUSH", "RPUSHX", "SDIFF", "SDIFFSTORE", "SINTER", "SINTERCARD", "SINTERSTORE", "SMISMEMBER", "SMOVE",

            "SUNION", "SUNIONSTORE", "ZDIFF", "ZDIFFSTORE", "ZINTER", "ZINTERCARD", "ZINTERSTORE", "ZLEXCOUNT", "ZMPOP", "ZMSCORE",
            "ZPOPMAX", "ZPOPMIN", "ZRANDMEMBER", "ZRANGEBYLEX", "ZRANGESTORE", "ZRANK", "ZREMRANGEBYLEX", "ZREVRANGEBYLEX", "ZREVRANK",
            "ZUNION", "ZUNIONSTORE",
        ],
        "geospatial indexes": [
            "GEOADD", "GEODIST", "GEOHASH", "GEOPOS", "GEORADIUS", "GEORADIUSBYMEMBER", "GEORADIUSBYMEMBER_RO", "GEORADIUS_RO", "GEOSEARCH",
            "GEOSEARCHSTORE",
        ],
        "streams": [
            "XACK", "XADD", "XAUTOCLAIM", "XCLAIM", "XDEL", "XGROUP", "XINFO", "XLEN", "XPENDING", "XRANGE", "XREAD", "XREADGROUP",
            "XREVRANGE", "XSETID", "XTRIM",
        ],
        "pub/sub": [
            "PSUBSCRIBE", "PUBLISH", "PUBSUB", "PUNSUBSCRIBE", "SPUBLISH", "SSUBSCRIBE", "SUBSCRIBE", "SUNSUBSCRIBE", "UNSUBSCRIBE",
        ],
        "bitmaps or HyperLogLogs": [
            "BITCOUNT", "BITFIELD", "BITFIELD_RO", "BITOP", "BITPOS", "GETBIT", "PFADD", "PFCOUNT", "PFDEBUG", "PFMERGE", "PFSELFTEST",
            "SETBIT",
        ],
        "functions": ["FCALL", "FCALL_RO", "FUNCTION"],
        "Redis replication": ["FAILOVER", "PSYNC", "REPLCONF", "REPLICAOF", "ROLE", "SENTINEL", "SLAVEOF", "SYNC", "WAIT", "WAITAOF"],
        "persistence to disk": ["BGREWRITEAOF", "BGSAVE", "LASTSAVE", "SAVE"],
        "dumping, restoring or migrating keys": ["DUMP", "MIGRATE", "RESTORE", "RESTORE-ASKING"],
        "moving keys between databases. Use COPY": ["MOVE", "SWAPDB"],
        "sorting or string comparison": ["LCS", "SORT", "SORT_RO"],
        "users other than `default`": ["ACL"],
        "modules": ["MODULE"],
        "the slow log or latency monitoring. Use its metrics": ["LATENCY", "SLOWLOG"],
        "monitoring or stopping the server from a client": ["DEBUG", "LOLWUT", "MONITOR", "SHUTDOWN"],
    ]

    private static let featureByCommand: [String: String] = {
        var featureByCommand: [String: String] = [:]
        for (feature, names) in all {
            for name in names {
                featureByCommand[name] = feature
            }
        }
        return featureByCommand
    }()

    /// Returns the error for a command that is not in the ``CommandTable``.
    static func error(for arguments: Arguments) -> CommandError {
        let name = arguments.text(0)
        if let feature = featureByCommand[name.uppercased()] {
            return CommandError("NOTSUPPORTED PeerCache does not support \(feature)")
        }
        if ["ASKING", "CLUSTER", "READONLY", "READWRITE"].contains(name.uppercased()) {
            return CommandError("ERR This instance has cluster support disabled")
        }

        let shownName = String(name.unicodeScalars.prefix(CommandError.quotedLengthMax))
        var shownArguments = ""
        for index in (0..<arguments.count).dropFirst() {
            let room = CommandError.quotedLengthMax - shownArguments.utf8.count
            guard room > 0 else { break }
            let text = arguments.withBytes(index) { String(decoding: $0.prefix(room), as: UTF8.self) }
            shownArguments += "'\(text)' "
        }
        return CommandError("ERR unknown command '\(shownName)', with args beginning with: \(shownArguments)")
    }
}
