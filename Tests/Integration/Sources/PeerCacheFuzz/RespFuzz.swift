import NIOCore
import PeerCacheRedis

/// Checks that the RESP parser uses bounded memory. The parser must also yield the same commands and the same error, no matter how the
/// input is split into reads.
enum RespFuzz {
    private static var limits: RespParser.Limits {
        var limits = RespParser.Limits()
        limits.argumentsMax = 16
        limits.argumentBytesMax = 64
        limits.commandBytesMax = 256
        return limits
    }

    static func run(_ input: FuzzInput) {
        var input = input
        let cuts = input.bytes(16)
        let stream = input.remaining
        let whole = parse(stream) { _ in .max }
        let cut = parse(stream) { Int(cuts.isEmpty ? 1 : cuts[$0 % cuts.count]) }
        require(whole == cut, "the result depends on how the input is split")
    }

    private static func parse(_ stream: [UInt8], _ step: (Int) -> Int) -> [[UInt8]] {
        var parser = RespParser(limits: limits)
        var input = ByteBuffer()
        var rest = stream[...]
        var index = 0
        var found: [[UInt8]] = []
        while !rest.isEmpty {
            let count = min(rest.count, max(1, step(index)))
            index += 1
            input.writeBytes(rest.prefix(count))
            rest = rest.dropFirst(count)
            do throws(ProtocolError) {
                while try parser.next(&input) {
                    let command = parser.command
                    if let problem = command.discardReason {
                        found.append(Array("\(problem)".utf8))
                    }
                    require(command.count <= stream.count, "more arguments than bytes")
                    for index in 0..<command.count {
                        found.append(command.isDiscarded(index) ? Array("\(command.byteCount(index))".utf8) : command.array(index))
                    }
                    found.append([])
                }
            } catch {
                return found + [Array(error.reason.utf8)]
            }
            // Check that the buffer stays bounded. It may hold one command with its headers, plus the next header. For each oversized
            // argument, it may also hold the bytes of one read.
            require(!parser.isWithinCommand || input.readableBytes <= 512 + 5 * count, "holds \(input.readableBytes) bytes")
        }
        return found
    }
}
