import NIOCore
import PeerCacheTesting
import Testing

@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests the parsing of valid, malformed, oversized and fragmented input.
@Suite(.parallel) struct RespParserTests {
    /// Feeds a stream to a parser in chunks, and returns a description of each resulting command or error. `pieces` returns the size of
    /// each chunk.
    private func parse(_ stream: [UInt8], limits: RespParser.Limits = .init(), pieces: (Int) -> Int = { _ in .max }) -> [String] {
        var parser = RespParser(limits: limits)
        var input = ByteBuffer()
        var rest = stream[...]
        var found: [String] = []
        var index = 0
        while !rest.isEmpty {
            let count = min(rest.count, max(1, pieces(index)))
            index += 1
            input.writeBytes(rest.prefix(count))
            rest = rest.dropFirst(count)
            do throws(ProtocolError) {
                while try parser.next(&input) {
                    let command = parser.command
                    found.append(
                        command.discardReason.map { "\($0)" }
                            ?? (0..<command.count).map { command.isDiscarded($0) ? "<\(command.byteCount($0))>" : command.text($0) }
                            .joined(separator: ",")
                    )
                }
            } catch {
                return found + ["error: \(error.reason)"]
            }
        }
        return found
    }

    private func parse(_ stream: String, limits: RespParser.Limits = .init()) -> [String] {
        parse(Array(stream.utf8), limits: limits)
    }

    @Test func parsesArraysOfBulkStrings() {
        #expect(parse("*1\r\n$4\r\nPING\r\n*3\r\n$3\r\nSET\r\n$0\r\n\r\n$4\r\n\r\n\r\n\r\n") == ["PING", "SET,,\r\n\r\n"])
        #expect(parse("*0\r\n*-1\r\n*1\r\n$1\r\nx\r\n*2\r\n$1\r\nx\r\n$5\r\nab") == ["x"])
    }

    @Test func parsesInlineCommands() {
        #expect(parse("\r\n  PING  \r\nset \"a b\\x41\\n\" 'c\\'d'\nget") == ["PING", "set,a bA\n,c'd"])
        #expect(parse("get \"a\r\n") == ["error: unbalanced quotes in request"])
        #expect(parse("get \"a\"b\r\n") == ["error: unbalanced quotes in request"])
        #expect(parse(String(repeating: "a", count: 70_000)) == ["error: too big inline request"])
    }

    @Test func rejectsInvalidLengths() {
        #expect(parse("*x\r\n") == ["error: invalid multibulk length"])
        #expect(parse("*99999999999\r\n") == ["error: invalid multibulk length"])
        #expect(parse("*1" + String(repeating: "0", count: 100)) == ["error: invalid multibulk length"])
        #expect(parse("*1\r\n:1\r\n") == ["error: expected '$', got ':'"])
        #expect(parse("*1\r\n$-1\r\n") == ["error: invalid bulk length"])
        #expect(parse("*1\r\n$999999999\r\n") == ["error: invalid bulk length"])
        #expect(parse("*1\r\n$2\r\nPING\r\n") == ["error: expected CRLF after a bulk string of 2 bytes"])
    }

    /// Oversized input is read to its end and discarded, and the next command is parsed normally.
    @Test func skipsOversizedInput() {
        var limits = RespParser.Limits()
        limits.argumentsMax = 4
        limits.argumentBytesMax = 10
        limits.commandBytesMax = 70
        let long = String(repeating: "v", count: 11)
        let ping = "*1\r\n$4\r\nPING\r\n"
        #expect(parse("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$11\r\n\(long)\r\n" + ping, limits: limits) == ["SET,k,<11>", "PING"])
        #expect(parse("*5\r\n" + String(repeating: "$1\r\nk\r\n", count: 5) + ping, limits: limits) == ["tooManyArguments", "PING"])
        #expect(parse("*4\r\n" + String(repeating: "$10\r\n0123456789\r\n", count: 4) + ping, limits: limits) == ["tooLong", "PING"])
        limits.disconnectsOnViolation = true
        #expect(parse("*5\r\n", limits: limits) == ["error: unauthenticated multibulk length"])
        #expect(parse("*1\r\n$11\r\n", limits: limits) == ["error: unauthenticated bulk length"])
    }

    @Test func doesNotBufferOversizedArgument() throws {
        var limits = RespParser.Limits()
        limits.argumentBytesMax = 1000
        var parser = RespParser(limits: limits)
        var input = ByteBuffer(string: "*2\r\n$3\r\nGET\r\n$1000000\r\n")
        for _ in 0..<1000 {
            #expect(try !parser.next(&input))
            #expect(input.readableBytes < 100)
            input.writeRepeatingByte(0x61, count: 1000)
        }
        #expect(try !parser.next(&input))
        input.writeString("\r\n")
        #expect(try parser.next(&input))
        #expect(parser.command.byteCount(1) == 1_000_000)
        #expect(input.readableBytes == 0)
    }

    /// The result must be the same for any fragmentation of the stream, even if the stream is malformed.
    @Test(arguments: 1...100) func resultDoesNotDependOnFragmentation(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var limits = RespParser.Limits()
        limits.argumentsMax = 6
        limits.argumentBytesMax = 30
        limits.commandBytesMax = 100
        let parts = [
            "*1\r\n", "*3\r\n", "*7\r\n", "$3\r\nSET\r\n", "$1\r\nk\r\n", "$31\r\n" + String(repeating: "v", count: 31) + "\r\n",
            "PING\r\n",
        ]
        var stream: [UInt8] = []
        for _ in 0..<40 {
            stream += Array(parts[Int(random.next() % UInt64(parts.count))].utf8)
        }
        if seed % 4 == 0 {
            stream[Int(random.next() % UInt64(stream.count))] = UInt8(truncatingIfNeeded: random.next())
        }
        let whole = parse(stream, limits: limits)
        let cuts = (0..<16).map { _ in Int(random.next() % 20) }
        #expect(parse(stream, limits: limits) { cuts[$0 % 16] } == whole, "seed \(seed)")
    }

    @Test(arguments: [1, 2, 3] as [UInt64]) func randomBytesDoNotCrashParser(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        for _ in 0..<200 {
            _ = parse((0..<300).map { _ in UInt8(truncatingIfNeeded: random.next() % 64) })
        }
    }
}
