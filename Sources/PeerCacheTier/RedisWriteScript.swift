/// The Lua script with which ``RedisTierStore`` stores a record unless a newer one exists.
///
/// A full server still allows deletes, so in that case the script replaces the old record with a tombstone. Stamps are compared byte by
/// byte, because Lua's string comparison depends on the server's locale.
enum RedisWriteScript {
    // The script returns 1 if it has stored the record, and otherwise one of these results.
    static let newerRecordExists: Int64 = 0
    static let serverIsFull: Int64 = 2

    static let source = """
        local key, new, life = KEYS[1], ARGV[1], ARGV[2]
        local old = redis.call('GETRANGE', key, 1, 12)
        for i = 1, #old do
          local there, here = string.byte(old, i), string.byte(new, i + 1)
          if there > here then return 0 end
          if there < here then break end
        end
        local answer
        if life == '0' then answer = redis.pcall('SET', key, new) else answer = redis.pcall('SET', key, new, 'PX', life) end
        if not answer['err'] then return 1 end
        if not string.find(answer['err'], 'memory', 1, true) then return answer end
        if #old > 0 then
          redis.call('DEL', key)
          redis.pcall('SET', key, string.sub(new, 1, 13), 'PX', '600000')
        end
        return 2
        """
}
