/// The table of supported commands, with case-insensitive lookup by name.
struct CommandTable: Sendable {
    static let all = CommandTable(groups: [
        Command.connection,
        Command.server,
        Command.generic,
        Command.strings,
        Command.hashes,
        Command.lists,
        Command.sets,
        Command.scripting,
        Command.transactions,
    ])

    /// The number of buckets. It is a power of two, so that a mask can replace a division.
    ///
    /// There must be fewer commands than buckets, because the search for an unknown name ends only at an empty bucket. There can also be
    /// no more than 256 commands, because a bucket stores a position in one byte.
    private static let bucketCount = 256
    private static let bucketMask = bucketCount - 1
    /// A longer name is rejected without being hashed, so no command may have one.
    private static let nameBytesMax = 32

    let commands: [Command]
    /// A hash table with linear probing. Each occupied bucket holds a position in `commands`.
    private var buckets = [UInt8?](repeating: nil, count: CommandTable.bucketCount)

    private init(groups: [[Command]]) {
        commands = Array(groups.joined())
        for (index, command) in commands.enumerated() {
            var bucket = command.nameBytes.withUnsafeBytes(Self.bucketIndex)
            while buckets[bucket] != nil {
                bucket = Self.bucket(after: bucket)
            }
            buckets[bucket] = UInt8(index)
        }
    }

    /// Hashes the uppercased name with 32-bit FNV-1a.
    private static func bucketIndex(_ name: UnsafeRawBufferPointer) -> Int {
        let offsetBasis: UInt32 = 2_166_136_261
        let prime: UInt32 = 16_777_619
        var hash = offsetBasis
        for byte in name {
            hash ^= UInt32(ASCII.uppercased(byte))
            hash &*= prime
        }
        // The mask keeps only the low bits, so mix the high half into them.
        let folded = (hash >> 16) ^ hash
        return Int(folded) & bucketMask
    }

    private static func bucket(after bucket: Int) -> Int {
        (bucket + 1) & bucketMask
    }

    private static func matches(_ name: UnsafeRawBufferPointer, uppercaseName: [UInt8]) -> Bool {
        guard name.count == uppercaseName.count else { return false }
        return uppercaseName.indices.allSatisfy { uppercaseName[$0] == ASCII.uppercased(name[$0]) }
    }

    func find(_ name: UnsafeRawBufferPointer) -> Command? {
        guard 1...Self.nameBytesMax ~= name.count else { return nil }
        var bucket = Self.bucketIndex(name)
        while let position = buckets[bucket] {
            let command = commands[Int(position)]
            if Self.matches(name, uppercaseName: command.nameBytes) {
                return command
            }
            bucket = Self.bucket(after: bucket)
        }
        return nil
    }

    func find(_ name: String) -> Command? {
        Array(name.utf8).withUnsafeBytes { find($0) }
    }
}
