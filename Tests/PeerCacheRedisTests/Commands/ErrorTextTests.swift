import Testing
import PeerCacheTestTraits

/// Tests the error messages that echo client input.
@Suite(.parallel) struct ErrorTextTests {
    @Test(arguments: [[], ["CLIENT"]]) func unknownNameWithCombiningMarksIsTruncated(prefix: [String]) throws {
        let reply = try EmbeddedRedisClient().ask(prefix + ["x" + String(repeating: "\u{301}", count: 5000)])
        #expect(reply.hasPrefix("-ERR unknown"))
        #expect(reply.utf8.count < 1000)
    }
}
