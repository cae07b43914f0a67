import NIOCore
import PeerCacheCore
import PeerCacheTransport

/// A listener, or one end of a connection, on an ``InMemoryNetwork``.
///
/// A connection delivers bytes in order after a short delay. It has no send buffer and is always writable, so tests of backpressure need
/// real sockets.
///
/// `@unchecked Sendable` is safe: `pipeline` is set once in the initializer, and the other variables are only accessed on the event loops
/// of one runtime, which share a thread.
final class InMemoryChannel: Channel, @unchecked Sendable {
    private enum Inbound {
        case bytes(ByteBuffer)
        case endOfStream
        case connection(InMemoryChannel)
    }

    let allocator = ByteBufferAllocator()
    let localAddress: SocketAddress?
    let remoteAddress: SocketAddress?
    let loop: InMemoryEventLoop
    private let closePromise: EventLoopPromise<Void>
    /// Nil unless this channel is a listener.
    private let childInitializer: SimulatedEventLoop.ChannelInitializer?
    private var storedPipeline: ChannelPipeline!

    /// The other end of the connection, until the output is closed.
    private var remote: InMemoryChannel?
    private var unflushed: [(bytes: ByteBuffer, promise: EventLoopPromise<Void>?)] = []
    /// The inbound events that arrived before the channel became active.
    private var unread = CircularBuffer<Inbound>()
    /// The link that carries the connection. It is empty for a listener.
    private(set) var link: Link = []
    /// When the last inbound event arrives, in monotonic nanoseconds. Later events must not overtake it.
    private var lastArrival: Int64 = 0
    private var isReset = false
    private(set) var isClosed = false
    private(set) var isActive = false

    init(
        on loop: InMemoryEventLoop,
        local: SocketAddress?,
        remote: SocketAddress? = nil,
        childInitializer: SimulatedEventLoop.ChannelInitializer? = nil
    ) {
        self.loop = loop
        self.childInitializer = childInitializer
        localAddress = local
        remoteAddress = remote
        closePromise = loop.makePromise()
        storedPipeline = ChannelPipeline(channel: self)
        loop.addCleanUp(for: self) { self.close(promise: nil) }
    }

    var eventLoop: any EventLoop { loop }
    var pipeline: ChannelPipeline { storedPipeline }
    var closeFuture: EventLoopFuture<Void> { closePromise.futureResult }
    var parent: (any Channel)? { nil }
    var isListening: Bool { childInitializer != nil && !isClosed }
    var isWritable: Bool { true }
    var _channelCore: any ChannelCore { self }

    /// Setting `autoRead` makes a listener accept connections. Other options are ignored.
    func setOption<Option: ChannelOption>(_ option: Option, value: Option.Value) -> EventLoopFuture<Void> {
        loop.submit {
            if option is ChannelOptions.Types.AutoReadOption, value as? Bool == true {
                self.becomeActive()
            }
        }
    }

    func getOption<Option: ChannelOption>(_ option: Option) -> EventLoopFuture<Option.Value> {
        loop.makeFailedFuture(ChannelError.operationUnsupported)
    }

    // MARK: Connecting

    /// Queues a new connection at this listener and returns the client's end.
    func makeConnection(from address: SocketAddress, on clientLoop: InMemoryEventLoop) -> InMemoryChannel {
        let client = InMemoryChannel(on: clientLoop, local: address, remote: localAddress)
        let server = InMemoryChannel(on: loop, local: localAddress, remote: address)
        client.remote = server
        server.remote = client
        for channel in [client, server] {
            channel.link = loop.link(to: clientLoop)
            if loop.process != nil {
                loop.runtime.network.register(channel)
            }
        }
        deliver(.connection(server), from: clientLoop)
        return client
    }

    /// Sets up the pipeline and starts reading. Must be called on the event loop.
    func activate(_ initializer: SimulatedEventLoop.ChannelInitializer) -> EventLoopFuture<Void> {
        guard !isClosed else {
            return loop.makeFailedFuture(ChannelError.ioOnClosedChannel)
        }
        return initializer(self).always { result in
            if case .success = result {
                self.becomeActive()
            } else {
                self.close(promise: nil)
            }
        }
    }

    private func becomeActive() {
        guard !isActive, !isClosed else { return }
        isActive = true
        pipeline.fireChannelActive()
        readAll()
    }

    // MARK: Receiving

    private func deliver(_ inbound: Inbound, from source: InMemoryEventLoop) {
        let runtime = loop.runtime
        let latency = runtime.network.drawLatency(from: source, to: loop)
        lastArrival = max(lastArrival, runtime.deadline(after: latency.nanosecondsSaturating))
        runtime.schedule(at: lastArrival) {
            runtime.network.deliver(over: self.link, from: source) {
                if !self.isReset {
                    self.receive(inbound)
                }
            }
        }
    }

    private func receive(_ inbound: Inbound) {
        loop.run {
            self.unread.append(inbound)
            self.readAll()
        }
    }

    private func readAll() {
        while isActive || isClosed, let inbound = unread.popFirst() {
            switch inbound {
            case .bytes(let bytes):
                guard !isClosed else { continue }
                pipeline.fireChannelRead(bytes)
                if !isClosed {
                    pipeline.fireChannelReadComplete()
                }
            case .endOfStream:
                close(promise: nil)
            case .connection(let child):
                if let childInitializer, !isClosed {
                    _ = child.activate(childInitializer)
                } else {
                    child.close(promise: nil)
                }
            }
        }
    }
}

/// Faults.
extension InMemoryChannel {
    /// Discards the data that is on its way to this end, and closes this end.
    func reset() {
        isReset = true
        receive(.endOfStream)
    }

    /// Delays the data that is sent to this end from now on.
    func stall(for duration: Duration) {
        lastArrival = max(lastArrival, loop.runtime.deadline(after: duration.nanosecondsSaturating))
    }

    /// Closes the socket without running any handler, as the operating system does after it has killed a process.
    func abandon() {
        isClosed = true
        remote?.deliver(.endOfStream, from: loop)
    }
}

extension InMemoryChannel: ChannelCore {
    func write0(_ data: NIOAny, promise: EventLoopPromise<Void>?) {
        if remote == nil {
            promise?.fail(ChannelError.outputClosed)
        } else {
            unflushed.append((unwrapData(data), promise))
        }
    }

    func flush0() {
        guard let remote, !unflushed.isEmpty else { return }
        let writes = unflushed
        unflushed = []
        var bytes = ByteBuffer()
        for write in writes {
            bytes.writeImmutableBuffer(write.bytes)
        }
        loop.process?.activity.withLock { $0.socketWrites += 1 }
        remote.deliver(.bytes(bytes), from: loop)
        for write in writes {
            write.promise?.succeed()
        }
    }

    func close0(error: any Error, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        guard !isClosed else {
            return promise?.fail(ChannelError.alreadyClosed) ?? ()
        }
        let wasActive = isActive
        let writes = unflushed
        if mode != .output {
            isClosed = true
            isActive = false
        }
        remote?.deliver(.endOfStream, from: loop)
        remote = nil
        unflushed = []
        for write in writes {
            write.promise?.fail(error)
        }
        promise?.succeed()
        if mode == .output {
            return
        }
        loop.removeCleanUp(for: self)
        if wasActive {
            pipeline.fireChannelInactive()
        }
        // As in NIO, remove the handlers later, because a handler may be calling this method.
        loop.execute {
            self.readAll()
            self.removeHandlers(pipeline: self.pipeline)
            self.closePromise.succeed()
        }
    }

    func localAddress0() throws -> SocketAddress {
        try localAddress ?? { throw ChannelError.unknownLocalAddress }()
    }

    func remoteAddress0() throws -> SocketAddress {
        try remoteAddress ?? { throw ChannelError.operationUnsupported }()
    }

    func register0(promise: EventLoopPromise<Void>?) {
        promise?.succeed()
    }

    func bind0(to address: SocketAddress, promise: EventLoopPromise<Void>?) {
        promise?.fail(ChannelError.operationUnsupported)
    }

    func connect0(to address: SocketAddress, promise: EventLoopPromise<Void>?) {
        promise?.fail(ChannelError.operationUnsupported)
    }

    func triggerUserOutboundEvent0(_ event: Any, promise: EventLoopPromise<Void>?) {
        promise?.fail(ChannelError.operationUnsupported)
    }

    func read0() {}
    func channelRead0(_ data: NIOAny) {}
    func errorCaught0(error: any Error) {}
}
