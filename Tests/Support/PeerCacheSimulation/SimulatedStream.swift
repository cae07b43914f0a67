internal import PeerCacheMembership

/// A unit of data that a stream delivers whole: a handshake message, a frame, or the end of the stream.
enum StreamPayload {
    /// The first message of the handshake, which the dialer sends. The listener replies with `answer`, and the dialer ends with `finish`.
    /// Including the TCP handshake, connecting takes two round trips.
    case hello
    case answer(HandshakeAnswer)
    case finish(MemberRecord)
    /// One encoded frame.
    case frame([UInt8])
    /// The sender closed, with or without a goodbye.
    case end(Goodbye?)
}

enum HandshakeAnswer {
    case accepted(MemberRecord)
    case foreign(ForeignReason)
}

/// A TCP connection in a ``SimulatedNetwork``. End 0 is the dialer and end 1 is the listener.
final class SimulatedStream {
    enum Stage {
        case none
        case dialling
        case connected
        case established
        case closed
    }

    struct Endpoint {
        /// The host that this end is on. `process` is the process that owns the socket.
        var host: Int
        var process = -1
        var connection: ConnectionID = 0
        var stage = Stage.none
        var sender = StreamSender()
        var receiver = StreamReceiver()
        /// The arrival time of the last packet sent to this end. Later packets never arrive before this time, so packets stay in order.
        var lastArrival: Int64 = 0
        /// When the sender's current timer is due. Events from older timers are ignored.
        var timerSetFor: Int64?
        /// The arrival time of data that has not been acknowledged yet. On lossless links, the simulator uses this time to count
        /// acknowledgement packets after the fact.
        var unacknowledgedSince: Int64?
    }

    let number: Int
    var endpoints: [Endpoint]

    init(number: Int, from host: Int) {
        self.number = number
        endpoints = [Endpoint(host: host), Endpoint(host: -1)]
        endpoints[0].stage = .dialling
    }
}
