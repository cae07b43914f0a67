#if Lua
internal import CRedisSupport
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheTransport

/// Lua, which runs one script at a time in each of its states. Idle ones are kept, with the scripts that they have compiled.
final class LuaStates: Sendable {
    static let timeMax = Duration.milliseconds(500)
    static let bytesMax = 32 << 20
    /// A state that has grown above this is given up after its run.
    private static let bytesKept = 1 << 20
    private static let idleMax = 16

    /// Used by whoever has taken it out of ``idle``, and by nobody else.
    private final class State: @unchecked Sendable {
        let engine: OpaquePointer

        init?() {
            guard let engine = peercache_script_engine_new(LuaStates.bytesMax) else { return nil }
            self.engine = engine
        }

        deinit { peercache_script_engine_free(engine) }
    }
    private let idle = Lock<[State]>([])

    private final class Commands {
        let body: (Arguments) -> Reply?

        init(_ body: @escaping (Arguments) -> Reply?) { self.body = body }
    }

    enum End {
        case returned(Reply)
        /// It threw.
        case failed(String)
        /// A command wanted that it ends.
        case stopped
        case late
        case outOfMemory
    }

    /// Why a script cannot be compiled; nil: it can, or compiling it exceeds a limit, which `EVALSHA` then reports.
    func problem(in script: Script) -> String? {
        let end = run(script, keys: [], arguments: [], within: Self.timeMax, onlyCompiles: true) { _ in nil }
        if case .failed(let text) = end { return text }
        return nil
    }

    /// - Parameter commands: does what `redis.call` asks for; nil ends the script.
    func run(
        _ script: Script, keys: [[UInt8]], arguments: [ByteBuffer], within time: Duration, onlyCompiles: Bool = false,
        _ commands: (Arguments) -> Reply?
    ) -> End {
        guard let state = idle.withLock({ $0.popLast() }) ?? State() else { return .failed("ERR no memory for a script") }
        defer {
            if peercache_script_engine_bytes(state.engine) <= Self.bytesKept {
                idle.withLock { if $0.count < Self.idleMax { $0.append(state) } }
            }
        }
        var reply = peercache_reply()
        defer { peercache_reply_free(&reply) }
        // One piece of memory with all texts, which the C side gets as pointers into it.
        var bytes = script.text, ends = [bytes.count]
        for key in keys {
            bytes += key
            ends.append(bytes.count)
        }
        for argument in arguments {
            bytes += argument.readableBytesView
            ends.append(bytes.count)
        }
        let end = withoutActuallyEscaping(commands) { commands in
            let commands = Commands(commands)
            return bytes.withUnsafeBytes { bytes in
                let start = bytes.baseAddress?.assumingMemoryBound(to: CChar.self)
                var from = 0
                let texts = ends.map { end in
                    defer { from = end }
                    return peercache_text(bytes: start.map { $0 + from }, count: end - from)
                }
                return texts.withUnsafeBufferPointer { texts in
                    script.digest.withCString { digest in
                        var run = peercache_script_run()
                        (run.digest, run.text) = (digest, texts[0])
                        (run.keys, run.key_count) = (texts.baseAddress.map { $0 + 1 }, Int32(keys.count))
                        (run.arguments, run.argument_count) = (texts.baseAddress.map { $0 + 1 + keys.count }, Int32(arguments.count))
                        run.deadline = ClusterClock.monotonicNanoseconds &+ time.nanosecondsSaturating
                        run.random_seed = .random(in: 0...UInt64.max)
                        run.only_compiles = onlyCompiles
                        run.context = Unmanaged.passUnretained(commands).toOpaque()
                        run.perform = { context, request, arguments, count, reply in
                            let texts = UnsafeBufferPointer(start: arguments, count: Int(count))
                            let commands = context.map { Unmanaged<Commands>.fromOpaque($0).takeUnretainedValue() }
                            return LuaStates.answer(request, texts, commands, reply)
                        }
                        return peercache_script_engine_run(state.engine, &run, &reply)
                    }
                }
            }
        }
        let result = UnsafeRawBufferPointer(start: reply.bytes, count: reply.count)
        switch end {
        case peercache_script_done: return .returned(onlyCompiles ? .null : Reply(scriptResult: result))
        case peercache_script_failed: return .failed(String(decoding: result, as: UTF8.self))
        case peercache_script_stopped: return .stopped
        case peercache_script_out_of_memory: return .outOfMemory
        default: return .late
        }
    }

    private static func answer(
        _ request: peercache_script_request, _ texts: UnsafeBufferPointer<peercache_text>, _ commands: Commands?,
        _ reply: UnsafeMutablePointer<peercache_reply>?
    ) -> Bool {
        if request == peercache_script_digest {
            let digest = Script.digest(
                texts.first.map { UnsafeRawBufferPointer(start: $0.bytes, count: $0.count) } ?? .init(start: nil, count: 0))
            return digest.withCString { peercache_reply_append(reply, $0, digest.utf8.count) }
        }
        var arguments = Arguments()
        for text in texts { arguments.append(UnsafeRawBufferPointer(start: text.bytes, count: text.count)) }
        guard let answer = commands?.body(arguments) else { return false }
        var writer = ReplyWriter()
        writer.write(answer, .two)
        return writer.buffer.withUnsafeReadableBytes { peercache_reply_append(reply, $0.baseAddress, $0.count) }
    }
}

extension Reply {
    /// What the C side has written: whole, and in the older form of the protocol.
    fileprivate init(scriptResult bytes: UnsafeRawBufferPointer) {
        var rest = ByteBuffer(bytes: bytes)
        self = Self.read(&rest)
    }

    private static func read(_ bytes: inout ByteBuffer) -> Reply {
        // The type is read as a byte, because in a string it would form one character with a combining mark that follows it.
        guard let type = bytes.readInteger(as: UInt8.self) else { return .null }
        let view = bytes.readableBytesView
        guard let end = view.firstIndex(of: 0x0D), let text = bytes.readString(length: end - view.startIndex) else { return .null }
        bytes.moveReaderIndex(forwardBy: 2)
        let number = Int(text) ?? 0
        switch Unicode.Scalar(type) {
        case "+": return .status(text)
        case "-": return .error(text)
        case ":": return .integer(Int64(number))
        case "$":
            guard number >= 0, let value = bytes.readSlice(length: number) else { return .null }
            bytes.moveReaderIndex(forwardBy: 2)
            return .bytes(value)
        default: return .list((0..<max(0, number)).map { _ in read(&bytes) })
        }
    }
}
#endif
