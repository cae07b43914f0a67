import Foundation
import Logging
import PeerCacheCore
import PeerCacheMembership
import PeerCacheTransport
import Testing
import PeerCacheTestTraits

/// Tests SRV lookups against a name server in this process.
@Suite(.realTime) struct ServiceRecordTests {
    private func withNameServer<Result>(
        _ targets: [(port: UInt16, name: String)],
        code: UInt8 = 0,
        _ body: (UInt16) async throws -> Result
    ) async throws -> Result {
        try await NameServer.run(answering: { (targets, code) }, body)
    }

    @Test func everyTargetIsFoundWithItsPort() async throws {
        let found = try await withNameServer([(7600, "localhost"), (7601, "localhost"), (7600, "localhost"), (9, "no-such-host.invalid")]) {
            try await AddressResolver.services(of: "_cache._tcp.example.org.", serverPort: $0, within: .seconds(60))
        }
        #expect(Set(found).isSuperset(of: [PeerAddress(host: "127.0.0.1", port: 7600), PeerAddress(host: "127.0.0.1", port: 7601)]))
        #expect(Set(found).count == found.count)
        #expect(!found.contains { $0.port == 9 })
    }

    /// A lookup that hangs for one name must not prevent the other names from being returned.
    @Test func slowNameDoesNotHideOthers() async throws {
        let finished = DispatchSemaphore(value: 0)
        defer { finished.signal() }
        let targets = [(port: UInt16(1), name: "slow")] + (2...20).map { (port: UInt16($0), name: "quick") }
        let error = await #expect(throws: AddressResolutionError.self) {
            try await withNameServer(targets) {
                try await AddressResolver.services(of: "_cache._tcp.example.org.", serverPort: $0, within: .seconds(3)) { host, port in
                    if host == "slow" {
                        _ = finished.wait(timeout: .now() + 30)
                    }
                    return [PeerAddress(host: "127.0.0.1", port: port)]
                }
            }
        }
        #expect(error?.host == "slow")
        #expect(error?.isNameUnknown == false)
        #expect(error?.found == (2...20).map { PeerAddress(host: "127.0.0.1", port: $0) })
    }

    /// Discovery is retried even if the previous call never returns and ignores cancellation.
    @Test(arguments: [true, false]) func hangingDiscoveryTimesOutAndIsRetried(isCancellable: Bool) async throws {
        let lookups = Lock(0)
        let waiting = Lock<[CheckedContinuation<Void, Never>]>([])
        defer {
            for continuation in waiting.withLock({ $0 }) {
                continuation.resume()
            }
        }
        let lines = Recorder<String>()
        let bench = try await TransportFixture {
            $0.logger = Logger(label: "test") { _ in LineRecorder(lines: lines) }
            $0.discoveryTimeout = .milliseconds(50)
            $0.gossip.resolveEveryAlone = .milliseconds(100)
            $0.discovery = {
                lookups.withLock { $0 += 1 }
                if isCancellable {
                    try await Task.sleep(for: .seconds(1000))
                }
                await withCheckedContinuation { continuation in waiting.withLock { $0.append(continuation) } }
                return []
            }
        }
        #expect(try await eventually { lookups.withLock { $0 } >= 2 })
        #expect(try await eventually { lines.all.contains("`discovery` timed out") })
        await bench.stop()
    }

    @Test func resolutionErrorsReportTheirReason() async throws {
        let error = await #expect(throws: AddressResolutionError.self) {
            try await withNameServer([], code: 3) { try await AddressResolver.services(of: "_cache._tcp.example.org.", serverPort: $0) }
        }
        #expect(error?.isNameUnknown == true)
        #expect(error?.description == "cannot resolve \"_cache._tcp.example.org.\": no such name")
        let unresolved = await #expect(throws: AddressResolutionError.self) {
            try await withNameServer([(1, "no-such-host.invalid")]) {
                try await AddressResolver.services(of: "_cache._tcp.example.org.", serverPort: $0)
            }
        }
        #expect(unresolved?.host == "no-such-host.invalid")
        let refused = await #expect(throws: AddressResolutionError.self) {
            try await withNameServer([], code: 5) { try await AddressResolver.services(of: "_cache._tcp.example.org.", serverPort: $0) }
        }
        #expect(refused?.isNameUnknown == false)
    }

    /// If one lookup fails for a reason other than an unknown name, that name might exist and might lead to other peers.
    @Test func isNameUnknownOnlyIfAllNamesAreUnknown() async throws {
        func failure(_ failing: Set<String>) async -> AddressResolutionError? {
            await #expect(throws: AddressResolutionError.self) {
                try await AddressResolver.addresses(of: ["a", "b"].map { PeerAddress(host: $0, port: 7600) }) { host, _ in
                    throw AddressResolutionError(host: host, reason: "of the test", isNameUnknown: !failing.contains(host))
                }
            }
        }
        #expect(await failure([])?.isNameUnknown == true)
        for failing: Set<String> in [["a"], ["b"], ["a", "b"]] {
            #expect(await failure(failing)?.isNameUnknown == false)
        }
    }
}
