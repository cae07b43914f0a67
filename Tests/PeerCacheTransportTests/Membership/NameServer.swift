import NIOCore
import NIOPosix

/// A DNS server on 127.0.0.1 for tests. It responds to every query with the SRV records or the error code that a closure returns.
final class NameServer: ChannelInboundHandler {
    typealias InboundIn = AddressedEnvelope<ByteBuffer>
    typealias Answer = (targets: [(port: UInt16, name: String)], code: UInt8)
    /// An IPv4 or IPv6 address for the additional section.
    typealias Attachment = (name: String, address: [UInt8])

    private let answer: @Sendable () -> Answer
    private let attached: [Attachment]

    private init(_ answer: @escaping @Sendable () -> Answer, attached: [Attachment]) {
        self.answer = answer
        self.attached = attached
    }

    /// Runs a server for the duration of `body`, which receives its port.
    static func run<Result>(
        answering answer: @escaping @Sendable () -> Answer,
        attaching attached: [Attachment] = [],
        _ body: (UInt16) async throws -> Result
    ) async throws -> Result {
        let server = try await DatagramBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(NameServer(answer, attached: attached))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        do {
            let result = try await body(UInt16(server.localAddress?.port ?? 0))
            try await server.close()
            return result
        } catch {
            try? await server.close()
            throw error
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var question = unwrapInboundIn(data)
        guard let id = question.data.readInteger(as: UInt16.self), question.data.readableBytes > 10 else { return }
        question.data.moveReaderIndex(forwardBy: 10)
        // Keep the name, type and class of the single question, and drop the EDNS data that follows.
        let bytes = Array(question.data.readableBytesView)
        var end = 0
        while end < bytes.count, bytes[end] != 0 {
            end += Int(bytes[end]) + 1
        }
        guard end + 5 <= bytes.count else { return }
        let (targets, code) = answer()
        var answer = ByteBuffer()
        answer.writeInteger(id)
        answer.writeInteger(UInt16(0x8180) | UInt16(code))
        for count in [1, UInt16(targets.count), 0, UInt16(attached.count)] {
            answer.writeInteger(count)
        }
        answer.writeBytes(bytes[..<(end + 5)])
        for target in targets {
            var record = ByteBuffer()
            for number in [UInt16(10), 20, target.port] {
                record.writeInteger(number)
            }
            Self.write(name: target.name, to: &record)
            for number in [UInt16(0xC00C), 33, 1] {
                answer.writeInteger(number)
            }
            answer.writeInteger(UInt32(30))
            answer.writeInteger(UInt16(record.readableBytes))
            answer.writeBuffer(&record)
        }
        for (name, address) in attached {
            let type: UInt16 = address.count == 4 ? 1 : 28  // A or AAAA
            Self.write(name: name, to: &answer)
            answer.writeMultipleIntegers(type, UInt16(1), UInt32(30), UInt16(address.count))
            answer.writeBytes(address)
        }
        context.writeAndFlush(NIOAny(AddressedEnvelope(remoteAddress: question.remoteAddress, data: answer)), promise: nil)
    }

    private static func write(name: String, to buffer: inout ByteBuffer) {
        for label in name.split(separator: ".") {
            buffer.writeInteger(UInt8(label.utf8.count))
            buffer.writeString(String(label))
        }
        buffer.writeInteger(UInt8(0))
    }
}
