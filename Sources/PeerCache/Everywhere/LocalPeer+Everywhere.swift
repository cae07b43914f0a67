internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTransport

/// The values that every instance has.
extension LocalPeer {
    struct EverywhereValues: Sendable {
        /// In the order of their registration.
        fileprivate(set) var all: [EverywhereValue] = []
        fileprivate var byName: [String: (value: EverywhereValue, type: ObjectIdentifier)] = [:]
        fileprivate static let countMax = 1024
    }

    /// The value of this name: made now, or the one that exists if it is of the same type. One that is impossible is for its caller only.
    func everywhere(_ name: String, _ type: ObjectIdentifier, make: (PeerCacheError?) -> EverywhereValue) -> EverywhereValue {
        let value = everywhere.withLock { values in
            if let known = values.byName[name] {
                if known.type == type { return known.value }
                return make(
                    PeerCacheError(.incompatibleCache, "the value \"\(name)\" was registered before with another type; use another name"))
            }
            guard values.all.count < EverywhereValues.countMax else {
                return make(
                    PeerCacheError(.invalidConfiguration, "there are \(EverywhereValues.countMax) values already, which is the limit"))
            }
            let value = make(nil)
            guard value.problem == nil else { return value }
            values.byName[name] = (value, type)
            values.all.append(value)
            return value
        }
        if let problem = value.problem { registered.withLock { $0.problem = $0.problem ?? problem } } else { value.step(self) }
        return value
    }

    func tickEverywhere() { for value in everywhere.withLock({ $0.all }) { value.step(self) } }
}

extension RequestServer {
    func compareEverywhere(_ request: WireRequest, _ reply: Reply) {
        let name = String(decoding: request.cache, as: UTF8.self)
        guard let value = peer.everywhere.withLock({ $0.byName[name]?.value }) else { return reply.refuse(.noLoader) }
        value.answer(request, reply, self)
    }
}
