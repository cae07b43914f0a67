internal import PeerCache
internal import PeerCacheCore

extension CommandError {
    static func keyTooLong(_ key: [UInt8], _ limits: ServerLimits) -> CommandError {
        CommandError("ERR the key is \(key.count) bytes; the limit is \(limits.keyBytesMax)")
    }

    /// Converts a cache error to a Redis error. The code is `TRYAGAIN` if nothing has changed and a retry may succeed.
    init(_ error: any Error) {
        switch error {
        case is LockedKeys.TooLarge:
            self.init("ERR the values exceed \(Reply.bytesMax) bytes in total. Use fewer keys at a time")
        case is CancellationError:
            self.init("TRYAGAIN the server is stopping")
        case let error as PeerCacheError:
            switch error.code {
            case .overloaded, .quorumUnavailable, .peerUnreachable, .notRunning, .shuttingDown:
                self.init("TRYAGAIN \(error.message)")
            case .storeFull:
                self.init("OOM \(error.message)")
            default:
                self.init("ERR \(error.message)")
            }
        default:
            self.init("ERR \(error)")
        }
    }
}
