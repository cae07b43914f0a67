internal import NIOCore
internal import PeerCacheTransport
internal import Synchronization

/// The channel handler for one client connection. It parses commands, dispatches them and writes the replies in order. It is confined to
/// the connection's event loop, and only starts a task for commands that this process cannot answer immediately.
final class RedisHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum Phase {
        case open
        /// No further commands start. The connection closes once the commands in flight have been answered.
        case draining
        case closed
    }

    /// The state of the loop in `processPending`.
    private enum Processing {
        case idle
        case inPass
        /// The loop is running, and must make another pass before it ends.
        case needsPass
    }

    /// No new command starts while the client's commands in flight total this many bytes.
    private static let inFlightBytesMax = 1 << 20
    /// No new command starts while the client's queued replies total this many bytes.
    private static let queuedReplyBytesMax = 1 << 20
    /// Buffered replies are flushed at this size. If the client does not read its replies, its next commands wait.
    private static let flushThreshold = 64 << 10
    /// The capacity of the largest output buffer that a connection keeps for reuse.
    private static let reusedBytesMax = 4 << 10
    /// The connection is closed if the client reads none of its pending replies for this long.
    private static let writeTimeout = TimeAmount.seconds(60)
    /// How long a closing connection waits for its last replies to be sent.
    private static let closeTimeout = TimeAmount.seconds(10)
    /// This much of a partially received command does not count towards the server's input limit.
    private static let uncountedInputBytes = 64 << 10

    private let server: RedisServer
    private let tasks: TaskOwner
    private var session: Session
    private var parser: RespParser
    private var input = ByteBuffer()
    private var output = ReplyWriter()
    private var queue = ReplyQueue()
    /// The command that is waiting for earlier, conflicting commands to finish.
    private var blocked: (work: Work, access: ReplyQueue.Access)?
    /// The session state to restore if the running transaction fails, or nil if the transaction did not change the session. No other
    /// command is parsed or run while this is set, because the transaction's outcome decides which database the next command uses.
    private var rollback: Session.Checkpoint?
    /// The batches that are still being filled. They start after the available input has been parsed.
    private var batches: [CommandBatch] = []
    /// This connection's share of ``RedisServer/inputBytes``.
    private var countedBytes = 0
    /// The total size of the commands that are running in tasks or waiting in `batches`.
    private var inFlightBytes = 0
    private var window = CommandWindow()
    private var isWritable = true
    private var isReading = true
    private var phase = Phase.open
    private var processing = Processing.idle
    /// The timer that closes the connection after `writeTimeout` or `closeTimeout`. Only one of the two runs at a time.
    private var closeTimer: Scheduled<Void>?

    init(server: RedisServer, tasks: TaskOwner, session: Session) {
        self.server = server
        self.tasks = tasks
        self.session = session
        parser = RespParser(limits: session.isAuthenticated ? server.limits.parser : .unauthenticated)
    }

    // MARK: Channel events

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        if phase != .open {
            return
        }
        if input.readableBytes == 0 {
            input = bytes
        } else {
            // Compact only if that frees more bytes than it moves.
            if input.readerIndex > input.readableBytes {
                input.discardReadBytes()
            }
            input.writeBuffer(&bytes)
        }
        // Drop this reference, so that changing `input` does not copy its storage.
        bytes = ByteBuffer()
        processPending(context)
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        defer { context.fireChannelWritabilityChanged() }
        // A closing connection must keep its timer, because the client may stop reading again.
        guard phase != .closed else { return }
        isWritable = context.channel.isWritable
        closeTimer?.cancel()
        closeTimer = nil
        if isWritable {
            processPending(context)
        } else {
            scheduleWriteTimeout(context)
        }
    }

    /// Schedules a timeout that closes the connection unless the client reads some of its pending replies.
    private func scheduleWriteTimeout(_ context: ChannelHandlerContext) {
        let unsent = Self.unsentBytes(context)
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        closeTimer = context.eventLoop.scheduleTask(in: Self.writeTimeout) {
            let (handler, context) = bound.value
            if Self.unsentBytes(context) < unsent {
                handler.scheduleWriteTimeout(context)
            } else {
                context.close(promise: nil)
            }
        }
    }

    private static func unsentBytes(_ context: ChannelHandlerContext) -> Int {
        (try? context.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
    }

    func channelInactive(context: ChannelHandlerContext) {
        // Let the commands in flight finish. The client may still want them to run, and may simply not need the replies.
        phase = .closed
        blocked = nil
        closeTimer?.cancel()
        input = ByteBuffer()
        updateInputBytes(0)
        context.fireChannelInactive()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is ServerShutdownEvent {
            startDraining(context)
        } else {
            context.fireUserInboundEventTriggered(event)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }

    // MARK: Commands

    private var canStartCommand: Bool {
        guard isWritable, blocked == nil, rollback == nil else { return false }
        return queue.count < window.size && queue.waitingBytes < Self.queuedReplyBytesMax && inFlightBytes < Self.inFlightBytesMax
    }

    /// Starts as many commands as the limits allow and sends the replies that are ready.
    private func processPending(_ context: ChannelHandlerContext) {
        // A write can change the channel's writability, which calls this method recursively. The outer call then loops once more.
        let isRecursive = processing != .idle
        processing = .needsPass
        guard !isRecursive else { return }
        while processing == .needsPass {
            processing = .inPass
            // Flushing completed replies makes room for more commands.
            flush(context)
            let needsInput = parseAndDispatch(context)
            startBatches(context)
            flush(context)
            // If commands are still buffered, run another iteration, because no other event would start them.
            if !needsInput, phase == .open, canStartCommand {
                processing = .needsPass
            }
        }
        processing = .idle
        // Drop the reference to the buffer so that the channel can reuse its memory for the next read.
        if input.readableBytes == 0 {
            input = ByteBuffer()
        }
        setAutoRead(context, phase != .open || canStartCommand)
    }

    /// Parses and dispatches buffered commands. Returns whether it processed all of the input.
    private func parseAndDispatch(_ context: ChannelHandlerContext) -> Bool {
        while phase == .open, canStartCommand {
            do throws(ProtocolError) {
                guard try parser.next(&input) else {
                    try countInput()
                    return true
                }
            } catch {
                respond(.error("ERR Protocol error: \(error.reason)"))
                startDraining(context)
                return true
            }
            server.commands.wrappingAdd(1, ordering: .relaxed)
            let wasAuthenticated = session.isAuthenticated
            perform(session.interpret(parser.command, server), context)
            if session.isAuthenticated != wasAuthenticated {
                parser.limits = session.isAuthenticated ? server.limits.parser : .unauthenticated
            }
            if output.buffer.readableBytes >= Self.flushThreshold {
                flush(context)
            }
        }
        return false
    }

    private func perform(_ work: Work, _ context: ChannelHandlerContext) {
        switch work {
        case .reply(let reply):
            respond(reply)
        case .keys(let plan, let database) where plan.steps.count > 1 && !plan.isRead:
            var command = AtomicCommand(plan, database: database)
            command.runWithoutLocks = { [server] in await server.runner(database).runWithoutLocks(plan) }
            perform(.atomic(command), context)
        case .keys(let plan, let database):
            performPlan(plan, in: database, context)
        case .atomic(let command):
            // A script can use keys that it has not declared.
            let usesUnknownKeys = command.runsScript && command.keys.isEmpty
            let access: ReplyQueue.Access = usesUnknownKeys ? .all : .init(command.keys, isWrite: !command.isReadOnly)
            guard queue.mayStart(access) else {
                blocked = (work, access)
                return
            }
            start(access, context) { [server] in await AtomicRunner.run(command, on: server) }
        case .task(let scope, let body):
            let access = ReplyQueue.Access(scope)
            guard queue.mayStart(access) else {
                blocked = (work, access)
                return
            }
            start(access, context, body)
        case .transaction(let transaction):
            performTransaction(transaction, context)
        case .close(let reply):
            if let reply {
                respond(reply)
            }
            startDraining(context)
        }
    }

    /// Runs a single-key or read-only command. It starts a task only if this process cannot answer at once.
    private func performPlan(_ plan: KeyPlan, in database: Int, _ context: ChannelHandlerContext) {
        // Nothing can conflict with the command if the queue is empty, so the keys are not hashed until a task is needed.
        let access: ReplyQueue.Access = queue.isEmpty ? .nothing : .init(plan, database: database)
        guard queue.mayStart(access) else {
            blocked = (.keys(plan, database: database), access)
            return
        }

        let runner = server.runner(database)
        if queue.isEmpty {
            let isAnswered = runner.writeNow(plan, session.version, to: &output)
            if isAnswered {
                return
            }
        }
        var progress = KeyRunner.Progress()
        if let reply = runner.runNow(plan, &progress) {
            respond(reply)
            return
        }

        let keyAccess = queue.isEmpty ? ReplyQueue.Access(plan, database: database) : access
        if let kind = plan.batchKind {
            addToBatch(plan.steps[0], kind: kind, database: database, access: keyAccess)
        } else {
            start(keyAccess, context) { [progress] in await runner.run(plan, progress) }
        }
    }

    private func performTransaction(_ transaction: Transaction, _ context: ChannelHandlerContext) {
        let changesSession = transaction.checkpoint != session.checkpoint
        var access = ReplyQueue.Access.all
        if !changesSession, let keys = transaction.keys {
            access = ReplyQueue.Access(keys, isWrite: true)
        }
        guard queue.mayStart(access) else {
            blocked = (.transaction(transaction), access)
            return
        }

        if changesSession {
            rollback = transaction.checkpoint
        }
        start(access, context) { [server] in await transaction.run(server) }
    }

    private func respond(_ reply: Reply) {
        if queue.isEmpty {
            output.write(reply, session.version)
        } else {
            queue.add(reply, session.version)
        }
    }

    private func start(_ access: ReplyQueue.Access, _ context: ChannelHandlerContext, _ body: @escaping @Sendable () async -> Reply) {
        let byteCount = parser.command.bytes.readableBytes
        inFlightBytes += byteCount
        let number = queue.start(access, session.version)
        startTask(answering: [number], byteCount: byteCount, context) { [await body()] }
    }

    private func addToBatch(_ step: KeyStep, kind: CommandBatch.Kind, database: Int, access: ReplyQueue.Access) {
        let byteCount = parser.command.bytes.readableBytes
        inFlightBytes += byteCount
        let number = queue.start(access, session.version)

        if let index = batches.firstIndex(where: { $0.kind == kind && $0.database == database }) {
            batches[index].append(step, number: number, byteCount: byteCount)
        } else {
            var batch = CommandBatch(kind, database: database)
            batch.append(step, number: number, byteCount: byteCount)
            batches.append(batch)
        }
    }

    private func startBatches(_ context: ChannelHandlerContext) {
        // Loop until no batch is left. A batch that fails to start can unblock a waiting command, and that command may open a new batch.
        while let batch = batches.popLast() {
            let runner = server.runner(batch.database)
            startTask(answering: batch.sequenceNumbers, byteCount: batch.byteCount, context) { await runner.run(batch) }
        }
    }

    /// Runs `body` in a task and queues its replies.
    /// - Parameter numbers: The sequence numbers of the commands that `body` answers, in order.
    /// - Parameter byteCount: The size of those commands, as added to ``inFlightBytes``.
    private func startTask(
        answering numbers: [Int],
        byteCount: Int,
        _ context: ChannelHandlerContext,
        _ body: @escaping @Sendable () async -> [Reply]
    ) {
        let loop = context.eventLoop
        let bound = NIOLoopBound((self, context), eventLoop: loop)
        let taskID = tasks.start {
            let replies = await body()
            loop.execute {
                let (handler, context) = bound.value
                handler.finish(numbers, with: replies, byteCount: byteCount, context)
                if handler.phase != .closed {
                    handler.processPending(context)
                }
            }
        }
        guard taskID == nil else { return }

        // The task did not start, so its commands must be answered here.
        let refusal = Reply.error("TRYAGAIN the server is overloaded or stopping")
        finish(numbers, with: numbers.map { _ in refusal }, byteCount: byteCount, context)
    }

    /// Queues the replies of a task, and starts the blocked command if it no longer conflicts.
    private func finish(_ numbers: [Int], with replies: [Reply], byteCount: Int, _ context: ChannelHandlerContext) {
        inFlightBytes -= byteCount
        // If `rollback` is set, the only reply is that of `EXEC`. A null list means that a watched key has changed.
        if let checkpoint = rollback.take() {
            let hasFailed = replies[0].isError || replies[0] == .nullList
            if hasFailed {
                session.restore(checkpoint, server)
            }
        }

        for (number, reply) in zip(numbers, replies) {
            window.adjust(forReplyBytes: reply.byteCount)
            queue.finish(number, reply)
        }

        guard phase != .closed, let (work, access) = blocked, queue.mayStart(access) else { return }
        blocked = nil
        perform(work, context)
    }

    // MARK: Sending

    private func flush(_ context: ChannelHandlerContext) {
        while isWritable, let (reply, version) = queue.next() {
            output.write(reply, version)
            if output.buffer.readableBytes >= Self.flushThreshold {
                send(context)
            }
        }
        send(context)
        let isIdle = queue.isEmpty && blocked == nil
        if phase == .draining, isIdle {
            close(context)
        }
    }

    private func send(_ context: ChannelHandlerContext) {
        guard output.buffer.readableBytes > 0 else { return }
        var bytes = output.buffer
        output.buffer = ByteBuffer()
        context.writeAndFlush(wrapOutboundOut(bytes), promise: nil)
        // Reuse the buffer. The kernel has almost always accepted all of its bytes by now.
        guard bytes.capacity <= Self.reusedBytesMax, output.buffer.readableBytes == 0 else { return }
        bytes.clear()
        output.buffer = bytes
    }

    /// Stops accepting commands, and closes the connection once the commands in flight have been answered.
    private func startDraining(_ context: ChannelHandlerContext) {
        guard phase == .open else { return }
        phase = .draining
        flush(context)
    }

    private func close(_ context: ChannelHandlerContext) {
        phase = .closed
        let channel = context.channel
        closeTimer?.cancel()
        closeTimer = context.eventLoop.scheduleTask(in: Self.closeTimeout) { channel.close(promise: nil) }
        // Writes complete in order, so this empty write completes once all replies have been sent.
        context.writeAndFlush(wrapOutboundOut(ByteBuffer())).whenComplete { _ in channel.close(promise: nil) }
    }

    // MARK: Reading

    private func setAutoRead(_ context: ChannelHandlerContext, _ mayRead: Bool) {
        guard mayRead != isReading else { return }
        isReading = mayRead
        try? context.channel.syncOptions?.setOption(.autoRead, value: mayRead)
    }

    /// Counts the bytes of a partially received command, and drops the command if all clients together exceed the server's input limit.
    private func countInput() throws(ProtocolError) {
        updateInputBytes(parser.isWithinCommand ? input.readableBytes : 0)
        guard countedBytes > 0, server.inputBytes.load(ordering: .relaxed) > server.limits.inputBytesMax else { return }
        try parser.drop(&input, .inputBufferFull)
        // Skip the bytes that have already arrived, which frees their memory.
        _ = try parser.next(&input)
        updateInputBytes(0)
    }

    /// Updates this connection's share of the server's buffered input.
    private func updateInputBytes(_ bytes: Int) {
        let newCount = max(0, bytes - Self.uncountedInputBytes)
        if newCount == countedBytes {
            return
        }
        server.inputBytes.wrappingAdd(newCount - countedBytes, ordering: .relaxed)
        countedBytes = newCount
    }
}
