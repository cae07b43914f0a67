internal import CPeerCacheProtobuf
internal import CPeerCacheWire
internal import PeerCacheCore
internal import PeerCacheMembership

extension Peercache__Member {
    /// Encodes a membership update, storing its strings in the arena. If the update has no record, the record's fields stay empty.
    init(_ update: MemberUpdate, in arena: BumpArena) {
        self = empty(peercache__member__init)
        id_high = update.id.high
        id_low = update.id.low
        incarnation = update.incarnation
        status = UInt32(update.status.rawValue)
        hlc = update.recordTimestamp
        cause = update.cause.map { UInt32($0.rawValue) + 1 } ?? 0
        since = update.since
        accuser = update.accuser
        guard let record = update.record else { return }
        host = arena.data(record.address.host.utf8)
        port = UInt32(record.address.port)
        name = arena.data(record.name.utf8)
        zone = arena.data(record.zone.utf8)
        region = arena.data(record.region.utf8)
        metadata = arena.data(record.metadata)
        weight = UInt32(record.weight)
        version_low = UInt32(record.versionLow)
        version_high = UInt32(record.versionHigh)
        started = record.started
    }
}

extension Member {
    /// Decodes a member. This validates ranges, lengths and UTF-8, because protobuf-c does not.
    init(_ message: Peercache__Member) throws(WireError) {
        try self.init(stateOf: message)
        guard let port = UInt16(exactly: message.port), let weight = UInt16(exactly: message.weight), weight <= 1000,
            let versionLow = UInt16(exactly: message.version_low), let versionHigh = UInt16(exactly: message.version_high),
            versionLow <= versionHigh,
            let host = Self.text(message.host, bytesMax: 255), !host.isEmpty,
            let name = Self.text(message.name, bytesMax: 64), let zone = Self.text(message.zone, bytesMax: 64),
            let region = Self.text(message.region, bytesMax: 64), message.metadata.len <= 512
        else { throw .badMember }
        record.address = PeerAddress(host: host, port: port)
        record.name = name
        record.zone = zone
        record.region = region
        record.weight = weight
        record.metadata = Array(UnsafeRawBufferPointer(message.metadata))
        record.versionLow = versionLow
        record.versionHigh = versionHigh
        record.started = message.started
    }

    /// Decodes the fields that every update has, and leaves the rest of the record empty.
    fileprivate init(stateOf message: Peercache__Member) throws(WireError) {
        let id = PeerID(high: message.id_high, low: message.id_low)
        guard id != .none, message.incarnation > 0, let status = UInt8(exactly: message.status).flatMap(MemberStatus.init(rawValue:)) else {
            throw .badMember
        }
        var record = MemberRecord(id: id, address: PeerAddress(host: "", port: 0))
        record.incarnation = message.incarnation
        record.hlc = message.hlc
        // A newer peer may send a cause that this version does not know. The member is dead regardless.
        let cause = status == .dead ? message.cause.checkedDecrement.flatMap(DeathCause.init(rawValue:)) ?? .silent : nil
        self.init(record, status: status, cause: cause, since: message.since)
    }

    private static func text(_ data: ProtobufCBinaryData, bytesMax: Int) -> String? {
        guard data.len <= bytesMax else { return nil }
        return String(validating: UnsafeRawBufferPointer(data), as: UTF8.self)
    }
}

extension MemberUpdate {
    /// Decodes a membership update. It includes a full record only if the host is set.
    init(_ message: Peercache__Member) throws(WireError) {
        let hasRecord = message.host.len > 0
        let member = try hasRecord ? Member(message) : Member(stateOf: message)
        self.init(member, accuser: message.accuser, withRecord: hasRecord)
    }
}
