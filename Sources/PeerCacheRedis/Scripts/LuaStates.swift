#if Lua
internal import CPeerCacheRedis
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheTransport

/// A pool of Lua interpreters, each of which runs one script at a time. Idle interpreters are reused along with their compiled scripts.
final class LuaStates: Sendable {
    static let timeMax = Duration.milliseconds(500)
    static let bytesMax = 32 << 20
    /// An interpreter that uses more memory than this after a run is discarded instead of being returned to the pool.
    private static let pooledBytesMax = 1 << 20
    private static let idleMax = 16

    /// One interpreter. `@unchecked Sendable` is safe because only the caller that created it or took it from ``idle`` can use it.
    private final class State: @unchecked Sendable {
        let engine: OpaquePointer

        init?() {
            guard let engine = peercache_script_engine_new(LuaStates.bytesMax) else { return nil }
            self.engine = engine
        }

        deinit {
            peercache_script_engine_free(engine)
        }
    }

    private let idle = Lock<[State]>([])

    private final class CommandCallback {
        let body: (Arguments) -> Reply?

        init(_ body: @escaping (Arguments) -> Reply?) {
            self.body = body
        }
    }

    enum Mode {
        case execute
        case compileOnly
    }

    enum Outcome {
        case returned(Reply)
        /// The script failed to compile or raised an error.
        case failed(String)
        /// The command callback returned nil to stop the script.
        case stopped
        case timedOut
        case outOfMemory
    }

    /// Returns the script's compilation error, or nil if it compiles. If compiling hits a time or memory limit, this also returns nil, and
    /// the client gets the error when it calls `EVALSHA`.
    func compilationError(in script: Script) -> String? {
        let outcome = run(script, keys: [], arguments: [], within: Self.timeMax, mode: .compileOnly) { _ in nil }
        if case .failed(let text) = outcome {
            return text
        }
        return nil
    }

    /// Runs a script. `commands` executes each `redis.call`, and stops the script by returning nil.
    func run(
        _ script: Script,
        keys: [[UInt8]],
        arguments: [ByteBuffer],
        within time: Duration,
        mode: Mode = .execute,
        _ commands: (Arguments) -> Reply?
    ) -> Outcome {
        let pooled = idle.withLock { $0.popLast() }
        guard let state = pooled ?? State() else {
            return .failed("ERR not enough memory to run the script")
        }
        defer { returnToPool(state) }

        var reply = peercache_reply()
        defer { peercache_reply_free(&reply) }

        let status = withoutActuallyEscaping(commands) { commands in
            let callback = CommandCallback(commands)
            return Self.withRun(of: script, keys: keys, arguments: arguments) { run in
                let deadline = ClusterClock.monotonicNow + TimeSpan(time)
                run.deadline = deadline.nanoseconds
                run.random_seed = .random(in: 0...UInt64.max)
                run.only_compiles = mode == .compileOnly
                run.context = Unmanaged.passUnretained(callback).toOpaque()
                run.perform = { context, request, arguments, count, reply in
                    let texts = UnsafeBufferPointer(start: arguments, count: Int(count))
                    let callback = context.map { Unmanaged<CommandCallback>.fromOpaque($0).takeUnretainedValue() }
                    return LuaStates.handleRequest(request, texts, callback, reply)
                }
                return peercache_script_engine_run(state.engine, &run, &reply)
            }
        }

        let result = UnsafeRawBufferPointer(start: reply.bytes, count: reply.count)
        switch status {
        case peercache_script_done:
            return .returned(mode == .compileOnly ? .null : Reply(scriptResult: result))
        case peercache_script_failed:
            return .failed(String(decoding: result, as: UTF8.self))
        case peercache_script_stopped:
            return .stopped
        case peercache_script_out_of_memory:
            return .outOfMemory
        default:
            return .timedOut
        }
    }

    private func returnToPool(_ state: State) {
        guard peercache_script_engine_bytes(state.engine) <= Self.pooledBytesMax else { return }
        idle.withLock { idle in
            if idle.count < Self.idleMax {
                idle.append(state)
            }
        }
    }

    /// Describes a script and its inputs to the C code. The pointers in the description are valid only inside `body`.
    private static func withRun<Result>(
        of script: Script,
        keys: [[UInt8]],
        arguments: [ByteBuffer],
        _ body: (inout peercache_script_run) -> Result
    ) -> Result {
        // Copy the script, keys and arguments into one buffer, so that one scope keeps all of their pointers valid.
        var bytes = script.text
        var ranges = [bytes.indices]
        for key in keys {
            ranges.append(bytes.count..<(bytes.count + key.count))
            bytes += key
        }
        for argument in arguments {
            ranges.append(bytes.count..<(bytes.count + argument.readableBytes))
            bytes += argument.readableBytesView
        }

        return bytes.withUnsafeBytes { bytes in
            let start = bytes.baseAddress?.assumingMemoryBound(to: CChar.self)
            let texts = ranges.map { peercache_text(bytes: start?.advanced(by: $0.lowerBound), count: $0.count) }
            return texts.withUnsafeBufferPointer { texts in
                script.digest.withCString { digest in
                    var run = peercache_script_run()
                    run.digest = digest
                    run.text = texts[0]
                    run.keys = texts.baseAddress?.advanced(by: 1)
                    run.key_count = Int32(keys.count)
                    run.arguments = texts.baseAddress?.advanced(by: 1 + keys.count)
                    run.argument_count = Int32(arguments.count)
                    return body(&run)
                }
            }
        }
    }

    /// Serves a script's call of `redis.call` or `redis.sha1hex`. Returns false if the script must stop.
    private static func handleRequest(
        _ request: peercache_script_request,
        _ texts: UnsafeBufferPointer<peercache_text>,
        _ commands: CommandCallback?,
        _ reply: UnsafeMutablePointer<peercache_reply>?
    ) -> Bool {
        if request == peercache_script_digest {
            let text = UnsafeRawBufferPointer(start: texts.first?.bytes, count: texts.first?.count ?? 0)
            let digest = Script.digest(text)
            return digest.withCString { peercache_reply_append(reply, $0, digest.utf8.count) }
        }
        var arguments = Arguments()
        for text in texts {
            arguments.append(UnsafeRawBufferPointer(start: text.bytes, count: text.count))
        }
        guard let answer = commands?.body(arguments) else { return false }
        var writer = ReplyWriter()
        writer.write(answer, .two)
        return writer.buffer.withUnsafeReadableBytes { peercache_reply_append(reply, $0.baseAddress, $0.count) }
    }
}

extension Reply {
    /// Decodes a script's result, which the C code has written as one complete RESP2 reply.
    fileprivate init(scriptResult bytes: UnsafeRawBufferPointer) {
        var rest = ByteBuffer(bytes: bytes)
        self = Self.read(&rest)
    }

    private static func read(_ bytes: inout ByteBuffer) -> Reply {
        // Read the type as a byte, because a `String` would merge it with a following combining mark into one character.
        guard let type = bytes.readInteger(as: UInt8.self) else { return .null }
        let view = bytes.readableBytesView
        guard let end = view.firstIndex(of: ASCII.carriageReturn) else { return .null }
        guard let text = bytes.readString(length: end - view.startIndex) else { return .null }
        bytes.moveReaderIndex(forwardBy: ASCII.crlfBytes)

        let number = Int(text) ?? 0
        switch type {
        case RespType.simpleString:
            return .status(text)
        case RespType.error:
            return .error(text)
        case RespType.integer:
            return .integer(Int64(number))
        case RespType.bulkString:
            guard number >= 0, let value = bytes.readSlice(length: number) else { return .null }
            bytes.moveReaderIndex(forwardBy: ASCII.crlfBytes)
            return .bytes(value)
        default:
            return .list((0..<max(0, number)).map { _ in read(&bytes) })
        }
    }
}
#endif
