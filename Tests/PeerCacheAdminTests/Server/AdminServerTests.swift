import Foundation
import NIOCore
import NIOPosix
import PeerCacheProtocol
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheAdmin
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests the admin server over real connections.
@Suite(.realTime, .timeLimit(.minutes(2))) struct AdminServerTests {
    private static let token = "a token of the tests"

    private func expect(_ status: Int, _ response: String, sourceLocation: SourceLocation = #_sourceLocation) {
        #expect(response.hasPrefix("HTTP/1.1 \(status) "), sourceLocation: sourceLocation)
    }

    private func withAdmin(
        of count: Int = 1,
        token: String? = nil,
        configure: @escaping @Sendable (inout CachePeerConfiguration) -> Void = { _ in },
        _ body: ([CachePeer], Int) async throws -> Void
    ) async throws {
        try await withCluster(
            of: count,
            configure: {
                $0.admin = .init(port: 0, token: token)
                configure(&$0)
            }
        ) { peers in
            let port = try #require(peers[0].adminAddress?.split(separator: ":").last.flatMap { Int($0) })
            try await body(peers, port)
        }
    }

    @Test func probesNeedNoTokenAndRevealOnlyTheStatus() async throws {
        try await withAdmin(token: Self.token.replacing(" ", with: "-")) { _, port in
            for path in ["/healthz", "/readyz"] {
                let response = try await RawRequest.roundTrip(port, "GET \(path) HTTP/1.1\r\nHost: pod.example\r\n\r\n")
                #expect(response.hasPrefix("HTTP/1.1 200"))
                #expect(["ok\n", "ready\n"].contains { response.hasSuffix("\r\n\r\n" + $0) })
            }
            for path in ["/", "/metrics", "/key", "/peers/1", "/nothing"] {
                let response = try await RawRequest.get(port, path)
                #expect(response.hasPrefix("HTTP/1.1 401"))
                #expect(response.contains("WWW-Authenticate: Basic"))
                #expect(!response.contains("peercache_"))
            }
            let response = try await RawRequest.get(port, "/metrics", headers: "Authorization: Bearer a-token-of-the-tests\r\n")
            #expect(response.hasPrefix("HTTP/1.1 200"))
            #expect(response.contains("peercache_ready"))
        }
    }

    @Test func readinessProbeFailsWhileThePeerIsNotReady() async throws {
        let configuration = testConfiguration {
            $0.admin = .init(port: 0)
            $0.identity.weight = 0
        }
        try await withRunningPeer(configuration) { peer in
            let port = try #require(peer.adminAddress?.split(separator: ":").last.flatMap { Int($0) })
            expect(503, try await RawRequest.get(port, "/readyz"))
            expect(200, try await RawRequest.get(port, "/healthz"))
        }
    }

    @Test func unknownHostIsRejected() async throws {
        try await withAdmin { _, port in
            let response = try await RawRequest.roundTrip(port, "GET / HTTP/1.1\r\nHost: evil.example\r\n\r\n")
            #expect(response.hasPrefix("HTTP/1.1 421"))
        }
    }

    /// Peer, zone, cache and key names may contain arbitrary text, including markup.
    @Test func namesAreEscapedAndValuesNeverAppear() async throws {
        let evil = "\"'><script>alert(1)</script><img src=x onerror=alert(2)>"
        try await withAdmin(
            of: 2,
            configure: {
                $0.identity.name = evil
                $0.identity.zone = evil
            }
        ) { peers, port in
            let caches = peers.map { $0.cache(evil, key: String.self, value: String.self, options: .reloadable().with(nearFor: .zero)) }
            for number in 0..<2000 {
                try await caches[number % 2].set(evil, "the value itself")
                _ = try await caches[number % 2].get(evil)
            }
            let path = HTML.percentEncoded(evil)
            var pages = try await [RawRequest.get(port, "/"), RawRequest.get(port, "/caches/\(path)"), RawRequest.get(port, "/metrics")]
            for peer in peers {
                pages.append(try await RawRequest.get(port, "/peers/\(peer.id)"))
            }
            let form = "cache=\(path)&form=Text&key=\(path)"
            pages.append(
                try await RawRequest.roundTrip(
                    port,
                    "POST /key HTTP/1.1\r\nHost: localhost\r\nContent-Length: \(form.utf8.count)\r\n\r\n\(form)"
                )
            )
            #expect(pages[5].contains("<dd>cached</dd>"))
            for (index, page) in pages.enumerated() {
                #expect(page.hasPrefix("HTTP/1.1 200"))
                #expect(!page.contains("the value itself"))
                if index == 2 {
                    continue
                }
                #expect(page.contains("&lt;script&gt;alert(1)"), "page \(index)")
                #expect(!page.contains("<script"), "page \(index)")
                #expect(!page.contains("<img"), "page \(index)")
                #expect(page.contains("Content-Security-Policy: default-src 'none'; style-src 'nonce-"))
                #expect(page.contains("no-store"))
            }
            #expect(pages[0].contains("Most read keys"))
        }
    }

    @Test func keyIsParsedWithTheKeyTypeOfItsCache() async throws {
        try await withAdmin(of: 2) { peers, port in
            func find(_ form: String) async throws -> String {
                let head = "POST /key HTTP/1.1\r\nHost: localhost\r\nContent-Length: \(form.utf8.count)"
                return try await RawRequest.roundTrip(port, "\(head)\r\n\r\n\(form)")
            }
            let id = UUID()
            try await peers[0].cache("users", key: UUID.self, value: Int.self, options: .reloadable()).set(id, 1)
            try await peers[1].cache("hosted", key: Int.self, value: Int.self, options: .reloadable()).set(7, 1)
            let roles = peers[0].cache("roles", key: Int.self, value: Int.self, options: .reloadable().with(absentFor: .minutes(1))) { _ in
                nil
            }
            _ = try await roles.get(7)

            #expect(try await RawRequest.get(port, "/key").contains("<option selected>Automatic</option>"))
            #expect(try await find("cache=users&form=Automatic&key=+\(id.uuidString.lowercased())").contains("<dd>cached</dd>"))
            #expect(try await find("cache=users&key=7").contains("not a valid <code>UUID</code>"))
            #expect(try await find("cache=users&form=Text&key=\(id)").contains("have the type <code>UUID</code>"))
            #expect(try await find("cache=roles&key=7").contains("<dd>nil is cached"))
            #expect(try await find("cache=hosted&key=7").contains("does not know its key type"))
            #expect(try await find("cache=hosted&form=Integer&key=7").contains("<dd>cached</dd>"))
        }
    }

    /// With `keysAreSecret`, a key must not appear in the hot key list, in the response to the lookup form or in an error message.
    @Test func secretKeysAppearNowhere() async throws {
        let secret = "8d1f0c3a-session"
        try await withAdmin { peers, port in
            let options = CacheOptions.reloadable().with(nearFor: .zero, loadTimeout: .milliseconds(20), keysAreSecret: true)
            let cache = peers[0].cache("sessions", key: String.self, value: String.self, options: options) { _ in
                try await Task.sleep(for: .seconds(60))
                return nil
            }
            let error = try await expectError(.loadTimedOut) { _ = try await cache.get(secret) }
            #expect(error.map { !"\($0)".contains(secret) } == true)
            try await cache.set(secret, "Ada")
            for _ in 0..<2_000 {
                _ = try await cache.get(secret)
            }
            let form = "cache=sessions&form=Text&key=\(secret)"
            let found = try await RawRequest.roundTrip(
                port,
                "POST /key HTTP/1.1\r\nHost: localhost\r\nContent-Length: \(form.utf8.count)\r\n\r\n\(form)"
            )
            #expect(found.contains("<dd>cached</dd>"))
            #expect(!found.contains(secret))
            for path in ["/", "/caches/sessions", "/peers/\(peers[0].id)", "/metrics"] {
                let page = try await RawRequest.get(port, path)
                #expect(page.hasPrefix("HTTP/1.1 200"), "\(path)")
                #expect(page.contains("sessions"), "\(path)")
                #expect(!page.contains(secret), "\(path)")
            }
        }
    }

    @Test func loaderErrorsAreHiddenIfKeysAreSecret() async throws {
        struct NoRow: Error {
            let key: String
        }
        try await withAdmin { peers, port in
            let options = CacheOptions.reloadable().with(keysAreSecret: true)
            let cache = peers[0].cache("sessions", key: String.self, value: String.self, options: options) { throw NoRow(key: $0) }
            var page = ""
            try await eventually("the page shows the error") {
                _ = try? await cache.get("8d1f0c3a")
                page = try await RawRequest.get(port, "/") + RawRequest.get(port, "/caches/sessions")
                return page.contains("NoRow")
            }
            #expect(!page.contains("8d1f0c3a"))
        }
    }

    @Test func pageWarnsWhenUnreadEntriesEvictSessions() async throws {
        try await withAdmin(configure: { $0.memory = .megabytes(2) }) { peers, port in
            let pages = peers[0].cache("pages", key: String.self, value: [UInt8].self, options: .reloadable())
            // Sessions in a Redis database can be evicted, if they take up more than half of the store.
            var options = CacheOptions.bestEffort()
            options.keysAreSecret = true
            let sessions = peers[0].cache("sessions", key: Int.self, value: [UInt8].self, options: options)
            let value = [UInt8](repeating: 1, count: 10_000)
            for id in 0..<200 {
                try await sessions.set(id, value)
            }
            var page = ""
            var number = 0
            try await eventually("the pages cache fills its half of the store") {
                for offset in 0..<500 {
                    _ = try await pages.getOrLoad("/login?utm=\(number + offset)") { value }
                }
                number += 500
                page = try await RawRequest.get(port, "/")
                return page.contains("<b>pages fills the memory but is rarely read</b>")
            }
            #expect(page.contains("<b>sessions is losing values because memory is full</b>"))
        }
    }

    @Test func idleConnectionsDoNotBlockNewClients() async throws {
        try await withAdmin { _, port in
            try await RawRequest.blocking {
                // These connections either send nothing or start a request that they never finish.
                let idle = try (0..<3 * AdminServer.connectionsMax).map { _ in try RawRequest(port: port) }
                for (index, connection) in idle.enumerated() where index.isMultiple(of: 2) {
                    connection.send("GET /healthz HTTP/1.1\r\nX: ")
                }
                let probe = try RawRequest(port: port)
                probe.send("GET /healthz HTTP/1.1\r\n\r\n")
                let response = try probe.readAll()
                #expect(response.hasPrefix("HTTP/1.1 200"))
                // The server closes them all: the oldest because of the connection limit, and the rest because they time out.
                for connection in idle {
                    let response = try connection.readAll()
                    #expect(response.isEmpty)
                }
            }
        }
    }

    @Test func connectionsLeftOpenAfterTheResponseDoNotBlockNewClients() async throws {
        try await withAdmin { _, port in
            try await RawRequest.blocking {
                let answered = try (0..<3 * AdminServer.connectionsMax).map { _ in
                    let connection = try RawRequest(port: port)
                    connection.send("GET /healthz HTTP/1.1\r\n\r\n")
                    return (connection, try connection.readAll())
                }
                for (_, response) in answered {
                    #expect(response.hasPrefix("HTTP/1.1 200"))
                }
            }
        }
    }

    @Test func requestsAreBounded() async throws {
        try await withAdmin { _, port in
            let long = String(repeating: "x", count: AdminServer.requestBytesMax)
            for request in [
                "GET /\(long) HTTP/1.1\r\n\r\n", "GET / HTTP/1.1\r\nX: \(long)\r\n\r\n",
                "POST /key HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n\(long)",
            ] {
                expect(413, try await RawRequest.roundTrip(port, request))
            }
            expect(400, try await RawRequest.roundTrip(port, "\u{1}\u{2}\u{3}\r\n\r\n"))
            expect(405, try await RawRequest.roundTrip(port, "DELETE / HTTP/1.1\r\nHost: localhost\r\n\r\n"))
            expect(404, try await RawRequest.get(port, "/../../etc/passwd"))
        }
    }

    @Test func portInUseIsReportedAndIsReusableAfterStop() async throws {
        var port = 0
        try await withAdmin { _, taken in
            port = taken
            let second = try CachePeer(configuration: testConfiguration { $0.admin = .init(port: taken) })
            let error = try await expectError(.addressUnavailable) { try await second.run() }
            #expect(error?.message.contains("admin") == true)
            #expect(error?.message.contains("\(taken)") == true)
        }
        try await withRunningPeer(testConfiguration { $0.admin = .init(port: port) }) { peer in
            #expect(peer.adminAddress == "127.0.0.1:\(port)")
        }
    }

    /// This misuses NIO on purpose, so it runs in its own process. NIO's complaint in the main process is then always a bug.
    @Test func shutDownEventLoopGroupIsRejected() async {
        await #expect(processExitsWith: .success) {
            unsetenv("SWIFTNIO_STRICT")
            let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
            try await group.shutdownGracefully()
            let peer = try CachePeer(
                configuration: testConfiguration {
                    $0.admin = .init(port: 0)
                    $0.eventLoopGroup = group
                }
            )
            let error = try await expectError(.invalidConfiguration) { try await peer.run() }
            #expect(error?.message.contains("eventLoopGroup") == true)
        }
    }

    @Test func peersThatReportNoStatusAreStillListed() async throws {
        try await withAdmin(of: 3, configure: { $0.identity.name = "web-\(Int.random(in: 100...999))" }) { peers, port in
            let page = try await RawRequest.get(port, "/")
            #expect(page.contains("All 3 peers are healthy"), "\(page)")
            for peer in peers {
                #expect(page.contains("/peers/\(peer.id)"))
            }
            try await ScriptedPeer.join(peers[0], weight: 0, script: { $0 == .status ? .overloaded : nil }) { other, _ in
                try await eventually("the scripted peer is listed") {
                    let page = try await RawRequest.get(port, "/")
                    return page.contains("/peers/\(other.id)") && page.contains("no status")
                }
            }
        }
    }

    @Test func countsThatThePageAddsUpAreBounded() throws {
        var status = try #require(ClusterFixture.three.status.reported.first)
        status.unconfirmedRemovals = .max
        let count = status.bounded.unconfirmedRemovals
        #expect(!count.multipliedReportingOverflow(by: 1_000).overflow)
    }

    @Test func malformedPeerStatusDoesNotBreakThePage() async throws {
        var status = try #require(ClusterFixture.three.status.reported.first)
        status.window = 0
        status.storeBytes = .max
        status.storeLimit = 1
        status.seconds = .min
        status.unsettled = .max
        status.processor = 1e300
        status.loopDelay = -1e300
        status.evictions = .max
        status.readTrend = Array(repeating: .max, count: 10_000)
        for index in status.caches.indices {
            status.caches[index].near = .max
            status.caches[index].own = .max
            status.caches[index].loads = .max
            status.caches[index].bytes = .max
            status.caches[index].entries = .min
            status.caches[index].reads = [.max, .max]
        }
        for index in status.hotKeys.indices {
            status.hotKeys[index].share = 1e300
            status.hotKeys[index].readsPerSecond = -1e300
        }
        let payloads = [
            [UInt8](try JSONEncoder().encode(status)), Array("{}".utf8), Array(repeating: UInt8(ascii: "["), count: 100_000), [],
        ]
        try await withAdmin { peers, port in
            for bytes in payloads {
                try await ScriptedPeer.join(
                    peers[0],
                    weight: 0,
                    answer: { request, connection in
                        guard request.kind == .status else { return false }
                        bytes.withUnsafeBytes { bytes in
                            var response = WireResponse(id: request.id, status: .ok)
                            response.value = bytes
                            connection.respond(response)
                        }
                        return true
                    }
                ) { scripted, _ in
                    try await eventually("the scripted peer is listed") {
                        try await RawRequest.get(port, "/").contains("/peers/\(scripted.id)")
                    }
                    expect(200, try await RawRequest.get(port, "/peers/\(scripted.id)"))
                }
            }
        }
    }
}
