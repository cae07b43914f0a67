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
    /// A turn in the ``ClientMemory`` lasts at most this many times `stallTimeout` if other clients wait.
    private static let turnChecksMax = 10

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
    /// The reads that wait for memory, oldest first. No further command starts until they have run again.
    private var postponed: [PostponedRead] = []
    private var memory: MemoryShare
    /// The size of the command that is being received.
    private var partialBytes = 0
    /// The size of the command that has been parsed but not started, including its transaction if it is `EXEC`.
    private var parsedBytes = 0
    /// The total size of the commands that are running in tasks or waiting in `batches` or `postponed`.
    private var inFlightBytes = 0
    /// The postponed read that is running again, with the expected size of its replies.
    private var repeatedRead: (firstNumber: Int, replyBytes: Int)?
    /// The total size of the large writes that the channel has not finished.
    private var unsentBytes = 0
    /// The total size of what has been read from the channel and written to it.
    private var transferredBytes = 0
    private var window = CommandWindow()
    private var isWritable = true
    private var isReading = true
    private var phase = Phase.open
    private var processing = Processing.idle
    /// The timer that closes the connection after `writeTimeout` or `closeTimeout`. Only one of the two runs at a time.
    private var closeTimer: Scheduled<Void>?
    /// Runs while this connection has the turn in the ``ClientMemory``.
    private var turnTimer: Scheduled<Void>?

    init(server: RedisServer, tasks: TaskOwner, session: Session) {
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
        let unsent = Self.bufferedBytes(context)
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        closeTimer = context.eventLoop.scheduleTask(in: Self.writeTimeout) {
            let (handler, context) = bound.value
            if Self.bufferedBytes(context) < unsent {
                handler.scheduleWriteTimeout(context)
            } else {
                context.close(promise: nil)
            }
        }
    }

    private static func bufferedBytes(_ context: ChannelHandlerContext) -> Int {
        (try? context.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
    }

    func channelInactive(context: ChannelHandlerContext) {
        // Let the commands in flight finish. The client may still want them to run, and may simply not need the replies.
        phase = .closed
        blocked = nil
        closeTimer?.cancel()
        input = ByteBuffer()
        partialBytes = 0
        parsedBytes = 0
        session.transaction = nil
        for read in postponed {
            inFlightBytes -= read.commandBytes
        }
        postponed = []
        queue = ReplyQueue()
        countMemory(context)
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

    private func canStartCommand(_ context: ChannelHandlerContext) -> Bool {
        guard isWritable, blocked == nil, rollback == nil, postponed.isEmpty, queue.count < window.size else { return false }
        guard queue.waitingBytes < Self.queuedReplyBytesMax, inFlightBytes < Self.inFlightBytesMax else { return false }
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
            // Flushing completed replies makes room for more commands.
            flush(context)
            let needsInput = parseAndDispatch(context)
            startBatches(context)
            repeatPostponedReads(context)
            flush(context)
            // If commands are still buffered, run another iteration, because no other event would start them.
            if !needsInput, phase == .open, canStartCommand(context) {
                processing = .needsPass
            }
        }
        processing = .idle
        // Drop the reference to the buffer so that the channel can reuse its memory for the next read.
        if input.readableBytes == 0 {
            input = ByteBuffer()
        }
        countMemory(context)
        setAutoRead(context, phase != .open || canStartCommand(context))
    }

    /// Parses and dispatches buffered commands. Returns whether it processed all of the input.
    private func parseAndDispatch(_ context: ChannelHandlerContext) -> Bool {
        while phase == .open, canStartCommand(context) {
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
        parsedBytes = parser.command.bytes.readableBytes
        if MemoryShare.isLarge(parsedBytes) {
            // The parser and the rest of the input share the command's storage, and would keep it after the command has finished.
            parser.releaseCommand()
            input = input.withUnsafeReadableBytes { ByteBuffer(bytes: $0) }
        }
        if case .transaction(let transaction) = work {
            parsedBytes += transaction.bytes
        }
        dispatch(work, context)
    }

    private func dispatch(_ work: Work, _ context: ChannelHandlerContext) {
        perform(work, context)
        if blocked == nil {
            parsedBytes = 0
        }
    }

    private func perform(_ work: Work, _ context: ChannelHandlerContext) {
        switch work {
        case .reply(let reply):
            respond(reply, context)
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
                respond(reply, context)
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
        // `writeNow` copies the value before its size is known, so it cannot postpone a large one.
        if queue.isEmpty, server.memory.fits(0) {
            let isAnswered = runner.writeNow(plan, session.version, to: &output)
            if isAnswered {
                return
            }
        }
        var progress = KeyRunner.Progress()
        let reply = runner.runNow(plan, &progress)
        let replyBytes = reply?.byteCount ?? 0
        let mustPostpone = MemoryShare.isLarge(replyBytes) && plan.isRead && !server.memory.fits(replyBytes)
        if let reply, !mustPostpone {
            respond(reply, context)
            return
        }

        let keyAccess = queue.isEmpty ? ReplyQueue.Access(plan, database: database) : access
        let read: RepeatableRead? = plan.isRead ? .plan(plan, database: database) : nil
        if let read, mustPostpone {
            let number = register(keyAccess)
            postpone(PostponedRead(read: read, numbers: [number], commandBytes: parsedBytes, replyBytes: replyBytes))
        } else if let kind = plan.batchKind {
            addToBatch(plan.steps[0], kind: kind, database: database, access: keyAccess)
        } else {
            start(keyAccess, repeatable: read, context) { [progress] in await runner.run(plan, progress) }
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

    private func respond(_ reply: Reply, _ context: ChannelHandlerContext) {
        if queue.isEmpty {
            write(reply, session.version, context)
        } else {
            queue.add(reply, session.version)
        }
    }

    /// Marks the parsed command as in flight, and returns its sequence number.
    private func register(_ access: ReplyQueue.Access) -> Int {
        inFlightBytes += parsedBytes
        return queue.start(access, session.version)
    }

    private func start(
        _ access: ReplyQueue.Access,
        repeatable read: RepeatableRead? = nil,
        _ context: ChannelHandlerContext,
        _ body: @escaping @Sendable () async -> Reply
    ) {
        let number = register(access)
        startTask(answering: [number], byteCount: parsedBytes, repeatable: read, context) { [await body()] }
    }

    private func addToBatch(_ step: KeyStep, kind: CommandBatch.Kind, database: Int, access: ReplyQueue.Access) {
        let byteCount = parsedBytes
        let number = register(access)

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
            let read: RepeatableRead? = batch.kind == .read ? .batch(batch) : nil
            startTask(answering: batch.sequenceNumbers, byteCount: batch.byteCount, repeatable: read, context) { await runner.run(batch) }
        }
    }

    /// Runs `body` in a task and queues its replies.
    /// - Parameter numbers: The sequence numbers of the commands that `body` answers, in order.
    /// - Parameter byteCount: The size of those commands, as added to ``inFlightBytes``.
    /// - Parameter read: The commands, if their replies may be dropped for lack of memory.
    private func startTask(
        answering numbers: [Int],
        byteCount: Int,
        repeatable read: RepeatableRead?,
        _ context: ChannelHandlerContext,
        _ body: @escaping @Sendable () async -> [Reply]
    ) {
        let loop = context.eventLoop
        let bound = NIOLoopBound((self, context), eventLoop: loop)
        let taskID = tasks.start { [memory = server.memory] in
            func postpone(_ read: RepeatableRead, replyBytes: Int) {
                loop.execute {
                    let (handler, context) = bound.value
                    handler.postpone(PostponedRead(read: read, numbers: numbers, commandBytes: byteCount, replyBytes: replyBytes))
                    handler.resume(context)
                }
            }

            let replies: [Reply]
            if let read, read.keyCount > 1 {
                guard let complete = await ReadCharge(to: memory).run(body) else {
                    // The size of the replies is unknown, so only the turn is enough for them.
                    postpone(read, replyBytes: memory.bytesMax + 1)
                    return
                }
                replies = complete
            } else {
                replies = await body()
            }
            // Count the replies at once, because many tasks can finish before the event loop gets to them.
            let replyBytes = replies.reduce(0) { $0 + $1.byteCount }
            let isLarge = MemoryShare.isLarge(replyBytes)
            if isLarge, let read {
                guard memory.addIfFitting(replyBytes) else {
                    postpone(read, replyBytes: replyBytes)
                    return
                }
            } else if isLarge {
                memory.add(replyBytes)
            }
            loop.execute {
                let (handler, context) = bound.value
                handler.finish(numbers, with: replies, byteCount: byteCount, context)
                if isLarge {
                    handler.countMemory(context)
                    memory.release(replyBytes)
                }
                handler.resume(context)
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
        if numbers.first == repeatedRead?.firstNumber {
            repeatedRead = nil
        }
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
        dispatch(work, context)
    }

    /// Continues after a task or a write has ended, or after memory has become available.
    private func resume(_ context: ChannelHandlerContext) {
        if phase == .closed {
            countMemory(context)
        } else {
            processPending(context)
        }
    }

    // MARK: Sending

    private func flush(_ context: ChannelHandlerContext) {
        while isWritable, let (reply, version) = queue.next() {
            write(reply, version, context)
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
            context.eventLoop.assumeIsolated().execute { self.resume(context) }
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

    // MARK: Memory

    /// The memory that is freed without further input from the client.
    private var pendingBytes: Int {
        let replyBytes = (repeatedRead?.replyBytes ?? 0) + queue.waitingBytes + unsentBytes
        return parsedBytes + inFlightBytes + replyBytes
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
                    handler.resume(context)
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
        if MemoryShare.isLarge(bytes) || !postponed.isEmpty {
            startTurnTimerIfNeeded(context)
            return
        }
        memory.leaveLine()
        turnTimer.take()?.cancel()
    }

    private func postpone(_ read: PostponedRead) {
        guard phase != .closed else {
            inFlightBytes -= read.commandBytes
            return
        }
        let index = postponed.firstIndex { $0.numbers[0] > read.numbers[0] } ?? postponed.endIndex
        postponed.insert(read, at: index)
    }

    /// Runs the postponed reads one at a time. The loop continues only if a task fails to start.
    private func repeatPostponedReads(_ context: ChannelHandlerContext) {
        while let next = postponed.first, repeatedRead == nil, isWritable, requestMemory(next.replyBytes, context) {
            postponed.removeFirst()
            repeatedRead = (next.numbers[0], next.replyBytes)
            countMemory(context)
            startTask(answering: next.numbers, byteCount: next.commandBytes, repeatable: nil, context) { [server, read = next.read] in
                await read.run(on: server)
            }
        }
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
            self.resume(context)
        }
    }

    private var hasUnreadReplies: Bool { unsentBytes > 0 || !isWritable }

    /// Takes the turn from a client that keeps others waiting, and frees its memory if the delay is the client's fault.
    private func endSlowTurn(_ context: ChannelHandlerContext) {
        guard !hasUnreadReplies else {
            context.close(promise: nil)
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
            context.close(promise: nil)
        }
    }
}
