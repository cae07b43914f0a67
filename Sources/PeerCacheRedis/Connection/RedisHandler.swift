internal import NIOCore
internal import PeerCacheTransport
internal import Synchronization

/// The channel handler for one client connection. It parses commands, runs them in order and writes the replies. It is confined to the
/// connection's event loop, and only starts a task for commands that this process cannot answer immediately.
///
/// A connection has at most one task. Commands that arrive meanwhile wait in the ``CommandQueue``, and can then form a ``CommandBatch``.
final class RedisHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum Phase {
        case open
        /// No further commands start. The connection closes once the queued commands have been answered.
        case draining
        case closed
    }

    /// The state of the client's end of the connection. As on Redis, the writes that have been received run in every state.
    private enum Client {
        case sending
        /// The client has closed its output. It may still read, or may have closed the whole connection.
        case finished
        case gone
    }

    /// The state of the loop in `processPending`.
    private enum Processing {
        case idle
        case inPass
        /// The loop is running, and must make another pass before it ends.
        case needsPass
    }

    /// The state of the queue's first command.
    private enum Execution {
        case notStarted
        /// The command could not run synchronously, and needs a task.
        case attempted(KeyRunner.Progress)
        /// The command is a read whose reply did not fit into the ``ClientMemory``. It runs again when this much memory is available.
        case postponed(replyBytes: Int)
        /// A task runs the command or its batch. Memory is reserved if the command was postponed before.
        case running(reservedBytes: Int)
    }

    private enum TaskResult: Sendable {
        /// The replies to the task's first commands. Its other commands have had no effect.
        case replies([Reply])
        case postponed(replyBytes: Int)
    }

    /// No further command is parsed while the client's unfinished commands total this many bytes.
    private static let queuedCommandBytesMax = 1 << 20
    /// No new command starts while the client's queued replies total this many bytes.
    private static let queuedReplyBytesMax = 1 << 20
    /// This much input is read even while no command can start. A `BLPOP` then notices a disconnect, and a reset loses no short pipeline.
    private static let readAheadBytes = 16 << 10
    /// Buffered replies are flushed at this size. If the client does not read its replies, its next commands wait.
    private static let flushThreshold = 64 << 10
    /// The capacity of the largest output buffer that a connection keeps for reuse.
    private static let reusedBytesMax = 4 << 10
    /// The connection is closed if the client reads none of its pending replies for this long.
    private static let writeTimeout = TimeAmount.seconds(60)
    /// How long a closing connection waits for its last replies to be sent.
    private static let closeTimeout = TimeAmount.seconds(10)
    /// A turn in the ``ClientMemory`` lasts at most this many times `stallTimeout` if other clients wait.
    private static let turnChecksMax = 10

    private let server: RedisServer
    private let tasks: TaskOwner
    private var session: Session
    private var parser: RespParser
    private var input = ByteBuffer()
    private var output = ReplyWriter()
    private var queue = CommandQueue()
    private var execution = Execution.notStarted
    /// The session state to restore if the last queued transaction fails, or nil if the transaction did not change the session. No other
    /// command is parsed while this is set, because the transaction's outcome decides which database the next command uses.
    private var rollback: Session.Checkpoint?
    private var memory: MemoryShare
    /// The size of the command that is being received.
    private var partialBytes = 0
    /// The total size of the large writes that the channel has not finished.
    private var unsentBytes = 0
    /// The total size of what has been read from the channel and written to it.
    private var transferredBytes = 0
    private var window = CommandWindow()
    private var isWritable = true
    private var isReading = true
    private var phase = Phase.open
    private var client = Client.sending
    private var processing = Processing.idle
    /// The timer that closes the connection after `writeTimeout` or `closeTimeout`. Only one of the two runs at a time.
    private var closeTimer: Scheduled<Void>?
    /// Runs while this connection has the turn in the ``ClientMemory``.
    private var turnTimer: Scheduled<Void>?
    private var onFinish: (() -> Void)?

    /// - Parameter onFinish: Called once the connection has closed and its last command has ended.
    init(server: RedisServer, tasks: TaskOwner, session: Session, onFinish: (() -> Void)? = nil) {
        self.onFinish = onFinish
        self.server = server
        self.tasks = tasks
        self.session = session
        memory = MemoryShare(of: server.memory)
        parser = RespParser(limits: session.isAuthenticated ? server.limits.parser : .unauthenticated)
    }

    // MARK: Channel events

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        if phase != .open {
            return
        }
        transferredBytes += bytes.readableBytes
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
        guard phase != .closed, client != .gone else { return }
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
        let unsent = Self.bufferedBytes(context)
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        closeTimer = context.eventLoop.scheduleTask(in: Self.writeTimeout) {
            let (handler, context) = bound.value
            if Self.bufferedBytes(context) < unsent {
                handler.scheduleWriteTimeout(context)
            } else {
                handler.disconnect(context)
            }
        }
    }

    private static func bufferedBytes(_ context: ChannelHandlerContext) -> Int {
        (try? context.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        client = .gone
        // Replies are discarded from now on, so no command waits for room for them.
        isWritable = true
        partialBytes = 0
        closeTimer?.cancel()
        processPending(context)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is ServerShutdownEvent {
            startDraining(context)
        } else if event as? ChannelEvent == .inputClosed, client == .sending {
            client = .finished
            partialBytes = 0
            processPending(context)
        } else {
            context.fireUserInboundEventTriggered(event)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }

    // MARK: Commands

    private var hasRoomForReplies: Bool { isWritable && queue.replyBytes < Self.queuedReplyBytesMax }

    private var isPostponed: Bool {
        guard case .postponed = execution else { return false }
        return true
    }

    /// Whether the queue's first command waits for nothing.
    private var canStartQueuedCommand: Bool {
        switch execution {
        case .notStarted, .attempted:
            queue.firstCommand != nil && hasRoomForReplies
        case .postponed, .running:
            false
        }
    }

    private func canParseCommand(_ context: ChannelHandlerContext) -> Bool {
        guard hasRoomForReplies, rollback == nil, !isPostponed else { return false }
        // Parsing turns an absolute expiry into a TTL and starts a timeout, so it must not happen long before the command runs.
        guard queue.lastTaskKind == .ordinary else { return false }
        guard queue.count < window.size, queue.commandBytes < Self.queuedCommandBytesMax else { return false }
        return hasMemoryForCommand(context)
    }

    /// Starts as many commands as the limits allow and sends the replies that are ready.
    private func processPending(_ context: ChannelHandlerContext) {
        // A write can change the channel's writability, which calls this method recursively. The outer call then loops once more.
        let isRecursive = processing != .idle
        processing = .needsPass
        guard !isRecursive else { return }
        while processing == .needsPass {
            processing = .inPass
            // The port cannot drain a connection that has closed. Its local writes must not run after a remote one was cancelled.
            if client == .gone, phase != .closed, tasks.isStopped {
                stopParsing()
                queue = CommandQueue()
            }
            // Flushing completed replies makes room for more commands.
            flush(context)
            let needsInput = parseAndDispatch(context)
            if client != .sending, needsInput || queue.lastTaskKind == .blocking {
                endSession(context)
            }
            startQueuedCommands(context)
            repeatPostponedRead(context)
            flush(context)
            // If commands are still buffered, run another iteration, because no other event would start them.
            if !needsInput, phase == .open, canParseCommand(context) {
                processing = .needsPass
            }
            if canStartQueuedCommand {
                processing = .needsPass
            }
        }
        processing = .idle
        // Drop the reference to the buffer so that the channel can reuse its memory for the next read.
        if input.readableBytes == 0 {
            input = ByteBuffer()
        }
        countMemory(context)
        if client == .gone, phase == .closed {
            onFinish.take()?()
            return
        }
        setAutoRead(context, phase != .open || canParseCommand(context) || input.readableBytes < Self.readAheadBytes)
    }

    /// Call this once the client can send no further command. A `BLPOP` gives up, because its client may not be there for the element.
    private func endSession(_ context: ChannelHandlerContext) {
        server.removeSession(session.id)
        startDraining(context)
    }

    /// Parses and dispatches buffered commands. Returns whether it processed all of the input.
    private func parseAndDispatch(_ context: ChannelHandlerContext) -> Bool {
        while phase == .open, canParseCommand(context) {
            do throws(ProtocolError) {
                guard try parser.next(&input) else {
                    partialBytes = input.readableBytes
                    return true
                }
            } catch {
                respond(.error("ERR Protocol error: \(error.reason)"), context)
                startDraining(context)
                return true
            }
            server.commands.wrappingAdd(1, ordering: .relaxed)
            let wasAuthenticated = session.isAuthenticated
            dispatchParsedCommand(context)
            if session.isAuthenticated != wasAuthenticated {
                parser.limits = session.isAuthenticated ? server.limits.parser : .unauthenticated
            }
            if output.buffer.readableBytes >= Self.flushThreshold {
                flush(context)
            }
        }
        return false
    }

    private func dispatchParsedCommand(_ context: ChannelHandlerContext) {
        let work = session.interpret(parser.command, server)
        partialBytes = 0
        var byteCount = parser.command.bytes.readableBytes
        if MemoryShare.isLarge(byteCount) {
            // The parser and the rest of the input share the command's storage, and would keep it after the command has finished.
            parser.releaseCommand()
            input = input.withUnsafeReadableBytes { ByteBuffer(bytes: $0) }
        }
        // No full socket would pace these reads, so they could occupy the event loop for long.
        if client == .gone, work.readPlan != nil {
            return
        }

        switch work {
        case .reply(let reply):
            respond(reply, context)
            return
        case .close(let reply):
            if let reply {
                respond(reply, context)
            }
            startDraining(context)
            return
        case .keys(let plan, let database) where queue.isEmpty:
            let runner = server.runner(database)
            // `writeNow` copies the value before its size is known, so it cannot postpone a large one.
            if server.memory.fits(0), runner.writeNow(plan, session.version, to: &output) {
                return
            }
            if let reply = runNow(plan, with: runner) {
                write(reply, session.version, context)
                return
            }
        case .transaction(let transaction):
            byteCount += transaction.bytes
            if transaction.checkpoint != session.checkpoint {
                rollback = transaction.checkpoint
            }
        case .keys, .atomic, .task:
            break
        }
        queue.add(work, session.version, byteCount: byteCount)
    }

    private func respond(_ reply: Reply, _ context: ChannelHandlerContext) {
        if queue.isEmpty {
            write(reply, session.version, context)
        } else {
            queue.add(reply, session.version)
        }
    }

    // MARK: Running commands

    /// Returns the reply to the client's oldest unfinished command if this process has it at once. Otherwise records how to continue.
    private func runNow(_ plan: KeyPlan, with runner: KeyRunner) -> Reply? {
        guard !plan.writesSeveralKeys else { return nil }
        var progress = KeyRunner.Progress()
        guard let reply = runner.runNow(plan, &progress) else {
            execution = .attempted(progress)
            return nil
        }
        let replyBytes = reply.byteCount
        if MemoryShare.isLarge(replyBytes), plan.isRead, !server.memory.fits(replyBytes) {
            execution = .postponed(replyBytes: replyBytes)
            return nil
        }
        return reply
    }

    /// Runs the queued commands until one needs a task or has to wait.
    private func startQueuedCommands(_ context: ChannelHandlerContext) {
        while canStartQueuedCommand, let work = queue.firstCommand {
            if let reply = runQueuedNow(work) {
                finishFirstCommand(with: reply)
                countMemory(context)
            } else if !isPostponed {
                startTask(for: work, context)
            }
        }
    }

    private func runQueuedNow(_ work: Work) -> Reply? {
        guard case .notStarted = execution, case .keys(let plan, let database) = work else { return nil }
        return runNow(plan, with: server.runner(database))
    }

    private func startTask(for work: Work, _ context: ChannelHandlerContext) {
        var progress: KeyRunner.Progress?
        if case .attempted(let attempt) = execution {
            progress = attempt
        }
        execution = .running(reservedBytes: 0)

        if let batch = queue.batch(on: server) {
            startTask(commandCount: batch.count, context) { [server] in .replies(await batch.run(on: server)) }
            return
        }
        guard let read = work.readPlan else {
            startTask(context) { [server, progress] in .replies([await work.run(on: server, from: progress)]) }
            return
        }
        startTask(mayPostpone: true, context) { [server, progress] in
            guard read.steps.count > 1 else {
                return .replies([await work.run(on: server, from: progress)])
            }
            guard let replies = await ReadCharge(to: server.memory).run({ [await work.run(on: server, from: progress)] }) else {
                // The size of the reply is unknown, so only the turn is enough for it.
                return .postponed(replyBytes: server.memory.bytesMax + 1)
            }
            return .replies(replies)
        }
    }

    /// Runs `body` in a task and queues its replies.
    /// - Parameter commandCount: The number of commands that `body` tries to answer.
    /// - Parameter mayPostpone: Whether the command is a read, whose reply may be dropped for lack of memory.
    private func startTask(
        commandCount: Int = 1,
        mayPostpone: Bool = false,
        _ context: ChannelHandlerContext,
        _ body: @escaping @Sendable () async -> TaskResult
    ) {
        let loop = context.eventLoop
        let bound = NIOLoopBound((self, context), eventLoop: loop)
        let taskID = tasks.start { [memory = server.memory] in
            var result = await body()
            // Count the replies at once, because many tasks can finish before the event loop gets to them.
            let countedBytes = Self.count(&result, in: memory, mayPostpone: mayPostpone)
            loop.execute { [result] in
                let (handler, context) = bound.value
                handler.finishTask(with: result, commandCount: commandCount)
                if countedBytes > 0 {
                    handler.countMemory(context)
                    memory.release(countedBytes)
                }
                handler.processPending(context)
            }
        }
        guard taskID == nil else { return }

        // The task did not start, so its commands must be answered here.
        let refusal = Reply.error("TRYAGAIN the server is overloaded or stopping")
        finishTask(with: .replies([Reply](repeating: refusal, count: commandCount)), commandCount: commandCount)
    }

    /// Adds large replies to the memory, or drops them if they may be postponed and do not fit. Returns the number of bytes added.
    private static func count(_ result: inout TaskResult, in memory: ClientMemory, mayPostpone: Bool) -> Int {
        guard case .replies(let replies) = result else { return 0 }
        let replyBytes = replies.reduce(0) { $0 + $1.byteCount }
        guard MemoryShare.isLarge(replyBytes) else { return 0 }
        guard mayPostpone else {
            memory.add(replyBytes)
            return replyBytes
        }
        guard memory.addIfFitting(replyBytes) else {
            result = .postponed(replyBytes: replyBytes)
            return 0
        }
        return replyBytes
    }

    private func finishTask(with result: TaskResult, commandCount: Int) {
        switch result {
        case .postponed(let replyBytes):
            execution = .postponed(replyBytes: replyBytes)
        case .replies(let replies):
            execution = .notStarted
            for reply in replies {
                finishFirstCommand(with: reply)
            }
            if replies.count < commandCount {
                queue.unbatch(commandCount - replies.count)
            }
        }
    }

    private func finishFirstCommand(with reply: Reply) {
        window.adjust(forReplyBytes: reply.byteCount)
        queue.finishFirst(with: reply)

        // If `rollback` is set, the last command is `EXEC`. A null list means that a watched key has changed.
        guard queue.firstCommand == nil, let checkpoint = rollback.take() else { return }
        if reply.isError || reply == .nullList {
            session.restore(checkpoint, server)
        }
    }

    // MARK: Sending

    private func flush(_ context: ChannelHandlerContext) {
        while isWritable, let (reply, version) = queue.nextReply() {
            write(reply, version, context)
            if output.buffer.readableBytes >= Self.flushThreshold {
                send(context)
            }
        }
        send(context)
        if phase == .draining, queue.isEmpty {
            close(context)
        }
    }

    /// Encodes a reply. Large values go to the channel as they are, because a copy would double their memory. This does not flush, because a
    /// flush can start other commands, whose replies must not end up inside this one.
    private func write(_ reply: Reply, _ version: RespVersion, _ context: ChannelHandlerContext) {
        switch reply {
        case .bytes(let value) where MemoryShare.isLarge(value.readableBytes):
            output.writeBulkHeader(value.readableBytes)
            write(exchange(&output.buffer, with: ByteBuffer()), context)
            write(value, context)
            output.writeLineEnd()
        case .list(let items):
            output.writeListHeader(items.count)
            for item in items {
                write(item, version, context)
            }
        default:
            output.write(reply, version)
        }
    }

    private func write(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) {
        guard client != .gone else { return }
        let byteCount = bytes.readableBytes
        transferredBytes += byteCount
        guard MemoryShare.isLarge(byteCount) else {
            context.write(wrapOutboundOut(bytes), promise: nil)
            return
        }
        unsentBytes += byteCount
        context.write(wrapOutboundOut(bytes)).assumeIsolated().whenComplete { _ in
            self.unsentBytes -= byteCount
            // A write can fail at once, while its reply is still being encoded.
            context.eventLoop.assumeIsolated().execute { self.processPending(context) }
        }
    }

    private func send(_ context: ChannelHandlerContext) {
        guard output.buffer.readableBytes > 0 else { return }
        var bytes = output.buffer
        output.buffer = ByteBuffer()
        write(bytes, context)
        context.flush()
        // Reuse the buffer. The kernel has almost always accepted all of its bytes by now.
        guard bytes.capacity <= Self.reusedBytesMax, output.buffer.readableBytes == 0 else { return }
        bytes.clear()
        output.buffer = bytes
    }

    /// Stops accepting commands, and closes the connection once the queued commands have been answered.
    private func startDraining(_ context: ChannelHandlerContext) {
        guard phase == .open else { return }
        stopParsing()
        flush(context)
    }

    /// Closes the connection of a client that holds up others. Only its queued commands still run.
    private func disconnect(_ context: ChannelHandlerContext) {
        if phase == .open {
            stopParsing()
        }
        context.close(promise: nil)
    }

    private func stopParsing() {
        phase = .draining
        input = ByteBuffer()
        partialBytes = 0
        session.transaction = nil
    }

    private func close(_ context: ChannelHandlerContext) {
        phase = .closed
        guard client != .gone else { return }
        let channel = context.channel
        closeTimer?.cancel()
        if client == .finished {
            // This client has asked for its replies, so it may take as long for them as any other.
            scheduleWriteTimeout(context)
        } else {
            closeTimer = context.eventLoop.scheduleTask(in: Self.closeTimeout) { channel.close(promise: nil) }
        }
        // Writes complete in order, so this empty write completes once all replies have been sent.
        context.writeAndFlush(wrapOutboundOut(ByteBuffer())).whenComplete { _ in channel.close(promise: nil) }
    }

    // MARK: Reading

    private func setAutoRead(_ context: ChannelHandlerContext, _ mayRead: Bool) {
        guard mayRead != isReading else { return }
        isReading = mayRead
        try? context.channel.syncOptions?.setOption(.autoRead, value: mayRead)
    }

    // MARK: Memory

    /// The memory that is freed without further input from the client.
    private var pendingBytes: Int {
        let queuedBytes = queue.commandBytes + queue.replyBytes + unsentBytes
        guard case .running(let reservedBytes) = execution else { return queuedBytes }
        return queuedBytes + reservedBytes
    }

    /// The memory that is freed only once the client has sent the rest of a command or transaction.
    private var incompleteBytes: Int { partialBytes + (session.transaction?.bytes ?? 0) }

    private func hasMemoryForCommand(_ context: ChannelHandlerContext) -> Bool {
        countMemory(context)
        guard MemoryShare.isLarge(pendingBytes + incompleteBytes) else { return true }
        // The line is only for connections that have no other way to free their memory. One that is in it must finish, and then leave it.
        guard pendingBytes == 0 else { return !memory.isInLine && server.memory.fits(0) }
        return requestMemory(0, context)
    }

    private func requestMemory(_ bytes: Int, _ context: ChannelHandlerContext) -> Bool {
        let isGranted = memory.request(bytes) {
            let loop = context.eventLoop
            let bound = NIOLoopBound((self, context), eventLoop: loop)
            return {
                loop.execute {
                    let (handler, context) = bound.value
                    handler.processPending(context)
                }
            }
        }
        startTurnTimerIfNeeded(context)
        return isGranted
    }

    /// Updates this connection's share, and gives up its place in the line once it needs no more memory.
    private func countMemory(_ context: ChannelHandlerContext) {
        let bytes = pendingBytes + incompleteBytes
        memory.update(to: bytes)
        guard memory.isInLine else { return }
        if MemoryShare.isLarge(bytes) || isPostponed {
            startTurnTimerIfNeeded(context)
            return
        }
        memory.leaveLine()
        turnTimer.take()?.cancel()
    }

    private func repeatPostponedRead(_ context: ChannelHandlerContext) {
        guard case .postponed(let replyBytes) = execution, let work = queue.firstCommand else { return }
        // Do not make other clients wait for memory on behalf of one that has gone.
        guard client != .gone else {
            finishTask(with: .replies([.null]), commandCount: 1)
            return
        }
        guard isWritable, requestMemory(replyBytes, context) else { return }
        execution = .running(reservedBytes: replyBytes)
        countMemory(context)
        startTask(context) { [server] in .replies([await work.run(on: server, from: nil)]) }
    }

    private func startTurnTimerIfNeeded(_ context: ChannelHandlerContext) {
        guard turnTimer == nil, memory.hasTurn else { return }
        scheduleTurnCheck(1, context)
    }

    /// Ends the turn if others wait, and the client has either stalled since the previous check or used up all checks.
    private func scheduleTurnCheck(_ number: Int, _ context: ChannelHandlerContext) {
        let progress = transferredBytes - Self.bufferedBytes(context)
        turnTimer = context.eventLoop.assumeIsolated().scheduleTask(in: server.limits.stallTimeout) {
            let waitsForClient = self.pendingBytes == 0 || self.hasUnreadReplies
            let hasStalled = waitsForClient && self.transferredBytes - Self.bufferedBytes(context) == progress
            guard hasStalled || number >= Self.turnChecksMax, self.server.memory.hasWaiters else {
                self.scheduleTurnCheck(number + 1, context)
                return
            }
            self.turnTimer = nil
            self.endSlowTurn(context)
            self.processPending(context)
        }
    }

    private var hasUnreadReplies: Bool { unsentBytes > 0 || !isWritable }

    /// Takes the turn from a client that keeps others waiting, and frees its memory if the delay is the client's fault.
    private func endSlowTurn(_ context: ChannelHandlerContext) {
        guard !hasUnreadReplies else {
            disconnect(context)
            return
        }
        guard pendingBytes == 0 else {
            // A command is still running, and may be a `BLPOP` that never ends.
            memory.leaveLine()
            return
        }
        session.transaction?.abort()
        guard MemoryShare.isLarge(partialBytes) else { return }
        do {
            try parser.drop(&input, .tooSlow)
            partialBytes = 0
        } catch {
            disconnect(context)
        }
    }
}
