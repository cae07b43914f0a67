internal import PeerCacheEngine

/// Serves this peer's status to other peers, which show it on their admin pages.
struct StatusServer: Plugin {
    let callers: RemoteCallers
    let json: @Sendable () -> [UInt8]?

    func handleRequest(_ message: IncomingMessage) -> Bool {
        guard case .status = message.request else { return false }
        callers.start(message.reply) { [reply = message.reply] in
            guard let bytes = json() else {
                reply.send(.rejected(.shuttingDown))
                return
            }
            reply.send(.body(ByteBuffer(bytes: bytes)))
        }
        return true
    }
}
