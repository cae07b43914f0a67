internal import PeerCacheTestTools

/// Simulates the hosts and links of a ``SimulatedCluster`` on virtual time. It models packets with latency and loss, TCP streams built from
/// those packets, and datagrams.
///
/// The seed and the sequence of calls determine its behaviour. The caller pulls events with ``next(until:)`` and reacts by calling other
/// methods.
final class SimulatedNetwork {
    /// An event that is visible to a process.
    enum ProcessEvent {
        /// The TCP connection is established, so the dialer can send its hello.
        case connected(SimulatedStream)
        /// The dial or the handshake was reset.
        case refused(SimulatedStream)
        case delivered(StreamPayload, SimulatedStream, end: Int)
        /// An open connection was reset.
        case reset(SimulatedStream, end: Int)
        /// Nothing was acknowledged for ``streamTimeout``.
        case expired(SimulatedStream, end: Int)
        case message([UInt8], SimulatedStream, end: Int)
        case timer(Timer)
    }

    /// Events that the cluster simulator schedules for itself.
    enum Timer {
        case wake(process: Int, at: Int64)
        case dialLimit(SimulatedStream)
        case refusedLocally(SimulatedStream)
        case resume(process: Int, generation: Int)
        case slow(process: Int)
        case discovered(process: Int)
        /// Runs the caller's action with this number.
        case action(Int)
    }

    /// The behaviour of a host's kernel and of a proxy in front of it, independent of the process that runs there.
    struct Host {
        /// Whether the host drops all inbound and outbound packets.
        var isLost = false
        /// The listening process, or -1 if there is none and the kernel refuses connections.
        var process = -1
        var refusesInbound = false
        var refusesOutbound = false
        /// Hosts whose dials are refused.
        var refusedHosts: [Int] = []
        /// Whether a proxy accepts connections when no process is listening. It never responds on them.
        var acceptsForDead = false
        /// The offset of the wall clock, in milliseconds.
        var clockOffset: Int64 = 0
    }

    enum Packet {
        case syn
        case synAck
        case data(number: Int, StreamPayload?, bytes: Int)
        case ack
        case reset
    }

    enum QueuedEvent {
        case packet(Packet, SimulatedStream, to: Int, below: Int, sacked: [Int])
        /// Delivers a payload without sequence numbers or an acknowledgement. This shortcut is used for an idle stream on a lossless link.
        case direct(StreamPayload, SimulatedStream, to: Int)
        case message([UInt8], SimulatedStream, to: Int)
        case senderTimer(SimulatedStream, end: Int, at: Int64)
        case acknowledge(SimulatedStream, end: Int, at: Int64)
        case retransmitSyn(SimulatedStream, wait: Int64)
        case timer(Timer)
    }

    /// `headerBytes` is the size of each packet's IP and TCP headers, including timestamps. `recordBytes` is the overhead that TLS and the
    /// length prefix add to each payload.
    static let headerBytes = 52
    static let recordBytes = 26
    /// The size of the IP and UDP headers. The simulator adds it to each message's size, so that its traffic figures are comparable with
    /// those of other gossip libraries.
    static let messageOverhead = 28

    private(set) var time: Int64 = 0
    var random: SeededRandom
    var quality = LinkQuality()
    var hosts: [Host] = []
    /// The directed links that drop all packets, encoded as `from << 32 | to`. The set is never iterated, to keep runs deterministic.
    var cuts: Set<UInt64> = []
    /// Each host's side of a partition. Hosts on different sides cannot reach each other.
    var sides: [Int] = []
    /// A stream is closed after this long without an acknowledgement.
    var streamTimeout: Int64 = 30_000_000_000
    var wireBytes: Int64 = 0
    private(set) var packets = 0
    private(set) var events = 0
    private var burstEnds: [UInt64: Int64] = [:]
    private var queue = EventQueue<QueuedEvent>()
    private var streamCount = 0
    /// One queue entry can produce several events. This array holds the events that the caller has not consumed yet, in reverse order.
    private var pending: [ProcessEvent] = []

    init(seed: UInt64) {
        random = SeededRandom(seed: seed)
    }

    // MARK: Time

    /// Returns the next event up to the time `end`. If there is none, it advances the clock to `end` and returns nil.
    func next(until end: Int64) -> ProcessEvent? {
        while true {
            if let processEvent = pending.popLast() {
                return processEvent
            }
            guard let due = queue.nextTime, due <= end, let entry = queue.pop() else {
                time = max(time, end)
                return nil
            }
            time = max(time, entry.time)
            events += 1
            handle(entry.payload)
            if pending.count > 1 {
                pending.reverse()
            }
        }
    }

    func schedule(_ timer: Timer, at time: Int64) {
        queue.push(.timer(timer), at: max(time, self.time))
    }

    func push(_ occurrence: QueuedEvent, at time: Int64) {
        queue.push(occurrence, at: time)
    }

    func report(_ processEvent: ProcessEvent) {
        pending.append(processEvent)
    }

    // MARK: Links

    func isCut(from: Int, to: Int) -> Bool {
        if from < 0 || to < 0 || hosts[from].isLost || hosts[to].isLost {
            return true
        }
        if from < sides.count, to < sides.count, sides[from] != sides[to] {
            return true
        }
        return !cuts.isEmpty && cuts.contains(Self.pair(from, to))
    }

    static func pair(_ from: Int, _ to: Int) -> UInt64 {
        UInt64(from) << 32 | UInt64(to)
    }

    /// Decides whether a packet that is sent now is lost.
    func loses(from: Int, to: Int) -> Bool {
        if isCut(from: from, to: to) || random.happens(perMillion: quality.lossPerMillion) {
            return true
        }
        guard quality.burstsPerMillion > 0 else { return false }
        let pair = Self.pair(from, to)
        if let end = burstEnds[pair], time < end {
            return true
        }
        guard random.happens(perMillion: quality.burstsPerMillion) else { return false }
        burstEnds[pair] = time + random.exponential(mean: quality.burstLength)
        return true
    }

    // MARK: Datagrams

    /// Sends a frame as a datagram, which may be lost, reordered or duplicated.
    func sendMessage(_ frame: [UInt8], _ stream: SimulatedStream, to end: Int) {
        wireBytes += Int64(frame.count + Self.messageOverhead)
        let from = stream.endpoints[1 - end].host
        let to = stream.endpoints[end].host
        for copy in 0..<2 {
            if copy == 1, !random.happens(perMillion: quality.duplicatesPerMillion) {
                break
            }
            packets += 1
            if loses(from: from, to: to) {
                continue
            }
            push(.message(frame, stream, to: end), at: time + quality.delay(&random))
        }
    }

    func makeStream(from host: Int) -> SimulatedStream {
        streamCount += 1
        return SimulatedStream(number: streamCount, from: host)
    }

    func countPacket() {
        packets += 1
    }
}
