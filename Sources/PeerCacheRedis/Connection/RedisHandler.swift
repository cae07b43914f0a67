internal import NIOCore
internal import PeerCacheTransport
internal import Synchronization

/// One client: reads commands, has them done, and writes the replies in order. All on the connection's event loop. What this process alone can
/// answer takes no task.
final class RedisHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// Commands under way, of one client: fewer after long replies.
    private static let runningMax = 128
    private static let longReply = 64 << 10
    /// Of the commands under way, and of the replies that wait for earlier ones, of one client; then no further command begins.
    private static let bytesMax = 1 << 20
    /// Replies are sent when there are so many, and the client's next commands wait if it does not take them.
    private static let outputBytes = 64 << 10
    /// What a connection keeps for its next reply.
    private static let outputBytesKept = 4 << 10
    /// For a client to take something of its replies.
    private static let patience = TimeAmount.seconds(60)

    private let server: RedisServer
    private let tasks: TaskOwner
    private var session: Session
    private var parser: RespParser
    private var input = ByteBuffer()
    private var output = ReplyWriter()
    private var queue = ReplyQueue()
    /// Waits for commands before it.
    private var blocked: (work: Work, access: ReplyQueue.Access)?
    /// Commands that begin when all that has arrived is understood.
    private var batches: [CommandBatch] = []
    /// Of the input, counted in ``RedisServer/inputBytes``.
    private var countedBytes = 0
    /// Of commands under way.
    private var runningBytes = 0
    /// Commands that may be under way. What they bring is not known before it is here.
    private var window = 4
    private var isWritable = true
    private var isReading = true
    /// No further command is begun.
    private var isEnding = false
    private var isClosed = false
    private var isProceeding = false
    private var hasNews = false
    private var timeout: Scheduled<Void>?

    init(server: RedisServer, tasks: TaskOwner, session: Session) {
        (self.server, self.tasks, self.session) = (server, tasks, session)
        parser = RespParser(limits: session.isAuthenticated ? server.limits.parser : .stranger)
    }

    // MARK: Events of the channel

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        if isEnding { return }
        if input.readableBytes == 0 {
            input = bytes
        } else {
            if input.readerIndex > input.readableBytes { input.discardReadBytes() }
            input.writeBuffer(&bytes)
        }
        bytes = ByteBuffer()
        proceed(context)
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        isWritable = context.channel.isWritable
        timeout?.cancel()
        timeout = nil
        if isWritable {
            proceed(context)
        } else {
            expectReading(context)
        }
        context.fireChannelWritabilityChanged()
    }

    /// Closes when the client has taken nothing for so long.
    private func expectReading(_ context: ChannelHandlerContext) {
        let unsent = Self.unsentBytes(context), bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        timeout = context.eventLoop.scheduleTask(in: Self.patience) {
            let (handler, context) = bound.value
            if Self.unsentBytes(context) < unsent { handler.expectReading(context) } else { context.close(promise: nil) }
        }
    }

    private static func unsentBytes(_ context: ChannelHandlerContext) -> Int {
        (try? context.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
    }

    func channelInactive(context: ChannelHandlerContext) {
        // Commands under way go on: their client may have closed because it wants no reply.
        (isEnding, isClosed, blocked) = (true, true, nil)
        timeout?.cancel()
        input = ByteBuffer()
        count(0)
        context.fireChannelInactive()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event is ServerStops else { return context.fireUserInboundEventTriggered(event) }
        end(context)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    // MARK: Commands

    private var mayBegin: Bool {
        isWritable && blocked == nil && queue.count < window && queue.waitingBytes < Self.bytesMax && runningBytes < Self.bytesMax
    }

    /// Begins what may begin, and sends what there is.
    private func proceed(_ context: ChannelHandlerContext) {
        // Sending may call this again, when the client can take more.
        hasNews = true
        guard !isProceeding else { return }
        isProceeding = true
        while hasNews {
            hasNews = false
            // Replies that were waited for make room for further commands.
            flush(context)
            let needsInput = understand(context)
            startBatches(context)
            flush(context)
            // Nothing else would begin what has arrived already.
            if !needsInput, !isEnding, mayBegin { hasNews = true }
        }
        isProceeding = false
        // Its memory goes back to the channel, which reads into it again.
        if input.readableBytes == 0 { input = ByteBuffer() }
        read(context, isEnding || mayBegin)
    }

    /// - Returns: whether it has gone through all that has arrived.
    private func understand(_ context: ChannelHandlerContext) -> Bool {
        while !isEnding, mayBegin {
            do throws(ProtocolError) {
                guard try parser.next(&input) else {
                    try countInput()
                    return true
                }
            } catch {
                answer(.error("ERR Protocol error: \(error.reason)"))
                end(context)
                return true
            }
            server.commands.wrappingAdd(1, ordering: .relaxed)
            let isKnown = session.isAuthenticated
            perform(session.understand(parser.command, server), context)
            if session.isAuthenticated != isKnown { parser.limits = session.isAuthenticated ? server.limits.parser : .stranger }
            if output.buffer.readableBytes >= Self.outputBytes { flush(context) }
        }
        return false
    }

    private func perform(_ work: Work, _ context: ChannelHandlerContext) {
        switch work {
        case .reply(let reply): answer(reply)
        case .keys(let plan, let database) where plan.steps.count > 1 && !plan.isRead:
            var command = AtomicCommand(plan, database: database)
            command.runWithoutLocks = { [server] in await server.runner(database).runWithoutLocks(plan) }
            perform(.atomic(command), context)
        case .keys(let plan, let database):
            let access = queue.isEmpty ? .nothing : access(plan.steps, database)
            guard queue.mayStart(access) else { return blocked = (work, access) }
            let runner = server.runner(database)
            if queue.isEmpty, runner.writeNow(plan, session.version, to: &output) { return }
            var progress = KeyRunner.Progress()
            if let reply = runner.runNow(plan, &progress) { return answer(reply) }
            let concerned = queue.isEmpty ? self.access(plan.steps, database) : access
            if let kind = plan.batchKind {
                add(plan.steps[0], to: kind, database, concerned)
            } else {
                start(concerned, context) { [progress] in await runner.run(plan, progress) }
            }
        case .atomic(let command):
            // A script can use keys that it has not declared.
            let access = command.runsScript && command.keys.isEmpty ? .all : self.access(command.keys, isWrite: !command.isReadOnly)
            guard queue.mayStart(access) else { return blocked = (work, access) }
            start(access, context) { [server] in await AtomicRunner.run(command, on: server) }
        case .task(let concern, let body):
            let access = access(concern)
            guard queue.mayStart(access) else { return blocked = (work, access) }
            start(access, context, body)
        case .transaction(let transaction):
            let access = transaction.keys.map { self.access($0, isWrite: true) } ?? .all
            guard queue.mayStart(access) else { return blocked = (work, access) }
            start(access, context) { [server] in await transaction.run(server) }
        case .close(let reply):
            if let reply { answer(reply) }
            end(context)
        }
    }

    private func access(_ concern: Work.Concern) -> ReplyQueue.Access {
        switch concern {
        case .nothing: .nothing
        case .all: .all
        case .some(let keys, let database, let isWrite): ReplyQueue.Access(keys: keys.map { hash($0, database) }, isWrite: isWrite)
        }
    }

    private func access(_ steps: [KeyStep], _ database: Int) -> ReplyQueue.Access {
        ReplyQueue.Access(keys: steps.map { hash($0.key, database) }, isWrite: !steps.allSatisfy(\.operation.isRead))
    }

    private func access(_ keys: [DatabaseKey], isWrite: Bool) -> ReplyQueue.Access {
        ReplyQueue.Access(keys: keys.map { hash($0.bytes, $0.database) }, isWrite: isWrite)
    }

    private func hash(_ key: [UInt8], _ database: Int) -> Int {
        var hasher = Hasher()
        hasher.combine(database)
        hasher.combine(key)
        return hasher.finalize()
    }

    private func answer(_ reply: Reply) {
        if queue.isEmpty { output.write(reply, session.version) } else { queue.add(reply, session.version) }
    }

    private func start(_ access: ReplyQueue.Access, _ context: ChannelHandlerContext, _ body: @escaping @Sendable () async -> Reply) {
        let byteCount = parser.command.bytes.readableBytes
        runningBytes += byteCount
        start([queue.start(access, session.version)], byteCount, context) { [await body()] }
    }

    private func add(_ step: KeyStep, to kind: CommandBatch.Kind, _ database: Int, _ access: ReplyQueue.Access) {
        let byteCount = parser.command.bytes.readableBytes
        runningBytes += byteCount
        let open = batches.firstIndex { $0.kind == kind && $0.database == database }
        if open == nil { batches.append(CommandBatch(kind, database: database)) }
        batches[open ?? batches.count - 1].append(step, number: queue.start(access, session.version), byteCount: byteCount)
    }

    private func startBatches(_ context: ChannelHandlerContext) {
        // One that cannot start makes way for a command that may be the first of the next.
        while let batch = batches.popLast() {
            let runner = server.runner(batch.database)
            start(batch.numbers, batch.byteCount, context) { await runner.run(batch) }
        }
    }

    /// - Parameters:
    ///   - numbers: of the commands that `body` answers, in their order.
    ///   - byteCount: of these, as it was added to ``runningBytes``.
    private func start(
        _ numbers: [Int], _ byteCount: Int, _ context: ChannelHandlerContext, _ body: @escaping @Sendable () async -> [Reply]
    ) {
        let loop = context.eventLoop, bound = NIOLoopBound((self, context), eventLoop: loop)
        let isStarted = tasks.start {
            let replies = await body()
            loop.execute {
                let (handler, context) = bound.value
                handler.finish(numbers, replies, byteCount, context)
                if !handler.isClosed { handler.proceed(context) }
            }
        }
        guard isStarted == nil else { return }
        let refusal = Reply.error("TRYAGAIN the server has too much to do, or is stopping")
        finish(numbers, numbers.map { _ in refusal }, byteCount, context)
    }

    private func finish(_ numbers: [Int], _ replies: [Reply], _ byteCount: Int, _ context: ChannelHandlerContext) {
        runningBytes -= byteCount
        for (number, reply) in zip(numbers, replies) {
            window = reply.byteCount > Self.longReply ? max(1, window / 2) : min(Self.runningMax, window + 1)
            queue.finish(number, reply)
        }
        guard !isClosed, let (work, access) = blocked, queue.mayStart(access) else { return }
        blocked = nil
        perform(work, context)
    }

    // MARK: Sending

    private func flush(_ context: ChannelHandlerContext) {
        while isWritable, let (reply, version) = queue.next() {
            output.write(reply, version)
            if output.buffer.readableBytes >= Self.outputBytes { send(context) }
        }
        send(context)
        if isEnding, !isClosed, queue.isEmpty, blocked == nil { close(context) }
    }

    private func send(_ context: ChannelHandlerContext) {
        guard output.buffer.readableBytes > 0 else { return }
        var bytes = output.buffer
        output.buffer = ByteBuffer()
        context.writeAndFlush(wrapOutboundOut(bytes), promise: nil)
        // Nearly always the system has it all by now.
        guard bytes.capacity <= Self.outputBytesKept, output.buffer.readableBytes == 0 else { return }
        bytes.clear()
        output.buffer = bytes
    }

    /// Answers what has begun, and closes then.
    private func end(_ context: ChannelHandlerContext) {
        guard !isEnding else { return }
        isEnding = true
        flush(context)
    }

    private func close(_ context: ChannelHandlerContext) {
        isClosed = true
        let channel = context.channel
        // Behind what has been written, if the client takes it.
        timeout?.cancel()
        timeout = context.eventLoop.scheduleTask(in: .seconds(10)) { channel.close(promise: nil) }
        context.writeAndFlush(wrapOutboundOut(ByteBuffer())).whenComplete { _ in channel.close(promise: nil) }
    }

    // MARK: Reading

    private func read(_ context: ChannelHandlerContext, _ mayRead: Bool) {
        guard mayRead != isReading else { return }
        isReading = mayRead
        try? context.channel.syncOptions?.setOption(.autoRead, value: mayRead)
    }

    /// Counts what has arrived of a command. If all clients together send more than there is room for, this one's is given up.
    private func countInput() throws(ProtocolError) {
        count(parser.isWithinCommand ? input.readableBytes : 0)
        guard countedBytes > 0, server.inputBytes.load(ordering: .relaxed) > server.limits.inputBytesMax else { return }
        try parser.drop(&input, .noRoom)
        // Goes past what has arrived, whose memory is free then.
        _ = try parser.next(&input)
        count(0)
    }

    /// The first 64 KiB are free.
    private func count(_ bytes: Int) {
        let now = max(0, bytes - 64 << 10)
        if now == countedBytes { return }
        server.inputBytes.wrappingAdd(now - countedBytes, ordering: .relaxed)
        countedBytes = now
    }
}

/// To all connections: they answer what has begun, and close.
struct ServerStops: Sendable {}
