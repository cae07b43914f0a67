import Foundation
import NIOCore
import Testing

@testable import PeerCache
@testable import PeerCacheMessagePack
import PeerCacheTestTraits

/// Runs the codecs on threads with the default stack sizes of musl and macOS.
@Suite(.parallel) struct SmallStackTests {
    /// A linked list in which each level encodes as one object.
    private final class Chain: Codable, Sendable {
        let name: String
        let next: Chain?

        init(name: String, next: Chain?) {
            self.name = name
            self.next = next
        }

        static func make(levels: Int) -> Chain {
            (1..<levels).reduce(Chain(name: "last", next: nil)) { next, _ in Chain(name: "\"}]\\", next: next) }
        }

        var levels: Int { sequence(first: self) { $0.next }.count { _ in true } }
    }

    private static let stackSizes = [128 * 1024, 512 * 1024]

    private func onThread<Output: Sendable>(stackBytes: Int, _ body: @escaping @Sendable () throws -> Output) async throws -> Output {
        try await withCheckedThrowingContinuation { continuation in
            let thread = Thread { continuation.resume(with: Result(catching: body)) }
            thread.stackSize = stackBytes
            thread.start()
        }
    }

    @Test(arguments: stackSizes) func valuesUpToTheNestingLimitRoundTrip(stackBytes: Int) async throws {
        for codec in [ValueCodec<Chain>.json, .messagePack] {
            for levels in [1, 15, 16, 17, 63, 64, 65, 200, 511] {
                let value = Chain.make(levels: levels)
                let decoded = try await onThread(stackBytes: stackBytes) { try codec.decode(codec.encode(value)) }
                #expect(decoded.levels == levels, "\(codec.name)")
            }
        }
    }

    @Test(arguments: stackSizes) func valuesAboveTheNestingLimitThrow(stackBytes: Int) async throws {
        let value = Chain.make(levels: 600)
        for codec in [ValueCodec<Chain>.json, .messagePack] {
            await #expect(throws: NestedTooDeep.self) { try await onThread(stackBytes: stackBytes) { try codec.encode(value) } }
        }
        let brackets = String(repeating: "[", count: 100_000)
        for json in [ByteBuffer(string: brackets), ByteBuffer(bytes: brackets.utf8.flatMap { [$0, 0] })] {
            await #expect(throws: DecodingError.self) {
                try await onThread(stackBytes: stackBytes) { try ValueCodec<Chain>.json.decode(json) }
            }
        }
    }

    @Test func jsonDepthIgnoresBracketsInStrings() {
        #expect(CodingStack.depth(ofJSON: ByteBuffer(string: #"[{"a":"[[[\"[["},{"b":"\\"},[[1]]]"#)) == 3)
        #expect(CodingStack.depth(ofJSON: ByteBuffer(string: #"["]]]",[[[]]]]"#)) == 4)
    }
}
