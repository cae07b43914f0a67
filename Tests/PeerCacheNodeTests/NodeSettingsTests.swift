#if Node
import ArgumentParser
import Configuration
import Foundation
import Logging
import Testing

@testable import PeerCache
@testable import peercache_node
import PeerCacheTestTraits

/// Tests how `peercache-node` turns its options into a configuration.
@Suite(.parallel) struct NodeSettingsTests {
    private func settings(_ options: [String: String], _ environment: [String: String] = [:]) -> Settings {
        Settings(ConfigReader(provider: EnvironmentVariablesProvider(environmentVariables: environment)), options: options)
    }

    private func configuration(_ options: [String: String], _ environment: [String: String] = [:]) throws -> CachePeerConfiguration {
        try settings(options, environment).peerConfiguration
    }

    private func expectProblem(
        _ options: [String: String],
        _ parts: String...,
        sourceLocation: SourceLocation = #_sourceLocation
    ) {
        do {
            _ = try configuration(options)
            Issue.record("expected an error for \(options)", sourceLocation: sourceLocation)
        } catch {
            for part in parts {
                #expect("\(error)".contains(part), "\(error)", sourceLocation: sourceLocation)
            }
        }
    }

    private func withFile(_ text: String, _ body: (String) throws -> Void) throws {
        let file = FileManager.default.temporaryDirectory.appending(path: "peercache-\(UUID().uuidString)")
        try Data(text.utf8).write(to: file)
        defer { try? FileManager.default.removeItem(at: file) }
        try body(file.path)
    }

    @Test func optionOverridesEnvironmentVariable() throws {
        let environment = [
            "PEERCACHE_BIND": "127.0.0.1:1", "PEERCACHE_MEMORY": "1GB", "PEERCACHE_ZONE": "", "PEERCACHE_MINIMUM_PEERS": "2",
        ]
        let found = try configuration(["bind": "[::1]:2"], environment)
        #expect(found.bind == .init(host: "::1", port: 2))
        #expect(found.memory == .gigabytes(1))
        #expect(found.identity.zone == "")
        #expect(found.minimumPeers == 2)
        #expect(found.role == .peer)
        #expect(try configuration([:]).memory == CachePeerConfiguration(cluster: "peercache").memory)
    }

    @Test(arguments: [("128MB", 128 << 20), ("64 mib", 64 << 20), ("3g", 3 << 30), ("5000000B", 5_000_000)])
    func memoryAcceptsUnits(text: String, bytes: Int) throws {
        #expect(try configuration(["memory": text]).memory == .bytes(bytes))
    }

    @Test func trailingNewlinesAreStrippedFromSecretFile() throws {
        let secret = "0123456789abcdef0123456789abcdef"
        for end in ["", "\n", "\r\n", "\n\n"] {
            try withFile(secret + end) { path in
                let found = try configuration(["bind": "0.0.0.0:7600", "secretFile": path])
                // Creating a peer runs the library's own validation, which rejects whitespace.
                _ = try CachePeer(configuration: found)
                #expect(found.security?.kind == .sharedSecret(secret, accepting: []))
            }
        }
    }

    @Test func certificatesTakePrecedenceOverSecret() throws {
        let all: [String: String] = [
            "bind": "0.0.0.0:7600", "tlsCertificate": "/c.pem", "tlsKey": "/k.pem", "tlsRoots": "/r.pem",
            "tlsNames": "a.internal, *.b.internal",
        ]
        let security = try #require(try configuration(all).security)
        #expect(security.kind == .mutualTLS(certificate: "/c.pem", key: "/k.pem", roots: "/r.pem", names: ["a.internal", "*.b.internal"]))
        #expect(try configuration(all).hashKey == nil)
        try withFile("0123456789abcdef\n") { path in
            let found = try configuration(all.merging(["secretFile": path]) { $1 })
            #expect("\(found.security as Any)".contains("mutualTLS"))
            #expect(found.hashKey == Array("0123456789abcdef".utf8))
        }
        for (name, option) in [
            ("tlsCertificate", "--tls-certificate (PEERCACHE_TLS_CERTIFICATE)"), ("tlsKey", "--tls-key (PEERCACHE_TLS_KEY)"),
            ("tlsRoots", "--tls-roots (PEERCACHE_TLS_ROOTS)"), ("tlsNames", "--tls-names (PEERCACHE_TLS_NAMES)"),
        ] {
            expectProblem(all.filter { $0.key != name }, "\(option) is missing")
        }
        #if TLS
        // The certificate files are read when the peer is created.
        #expect { try CachePeer(configuration: configuration(all)) } throws: { "\($0)".contains("/c.pem") }
        #else
        #expect { try CachePeer(configuration: configuration(all)) } throws: { "\($0)".contains("TLS trait") }
        #endif
    }

    /// Options are looked up by name. If an option's name did not match any setting, the option would be silently ignored.
    @Test func everyOptionReachesTheConfiguration() throws {
        try withFile("0123456789abcdef") { file in
            let arguments = [
                "--bind", "0.0.0.0:1", "--advertise", "a:2", "--peers", "p:3", "--secret-file", file, "--tls-certificate", "/c",
                "--tls-key", "/k",
                "--tls-roots", "/r", "--tls-names", "n", "--cluster", "c", "--role", "peer", "--memory", "100MB", "--value-max", "2MB",
                "--zone", "z",
                "--region", "eu", "--other-region", "us=u:4", "--other-region", "ap=v:5", "--name", "me", "--tier", "redis://t:6",
                "--admin",
                "0.0.0.0:7", "--admin-token-file", file, "--minimum-peers", "8",
            ]
            let found = try NodeCommand.parse(arguments).settings(environment: [:], logger: Logger(label: "node")).peerConfiguration
            #expect(found.bind == .init(host: "0.0.0.0", port: 1))
            #expect(found.advertise == .init(host: "a", port: 2))
            #expect(found.cluster == "c")
            #expect("\(found.discovery)".contains("p:3"))
            #expect("\(found.security as Any)".contains("mutualTLS"))
            #expect(found.hashKey?.count == 16)
            #expect(found.memory == .megabytes(100))
            #expect(found.limits.valueBytesMax == 2 << 20)
            #expect(found.minimumPeers == 8)
            #expect(found.tier != nil)
            #expect(found.identity.zone == "z")
            #expect(found.identity.region == "eu")
            #expect(found.identity.name == "me")
            #expect(Set(found.otherRegions.keys) == ["us", "ap"])
            #expect(found.admin == .init(port: 7, host: "0.0.0.0", token: "0123456789abcdef"))
            #expect(
                "\(try NodeCommand.parse(["--role", "proxy", "--dns", "d:9"]).settings(environment: [:], logger: Logger(label: "node")).peerConfiguration.discovery)"
                    .contains("d")
            )
        }
        let arguments = ["--redis", "127.0.0.1:0", "--databases", "a", "--copies", "3", "--ttl", "1h", "--log-level", "debug"]
        let settings = try NodeCommand.parse(arguments).settings(environment: [:], logger: Logger(label: "node"))
        #expect(settings.text("redis") == "127.0.0.1:0")
        #expect(settings.list("databases") == ["a"])
        #expect(settings.text("copies") == "3")
        #expect(settings.text("ttl") == "1h")
        #expect(try settings.logLevel == .debug)
    }

    @Test func invalidSettingsThrowErrorsWithARemedy() throws {
        expectProblem(["bind": "0.0.0.0:7600"], "openssl rand -hex 32", "--secret-file (PEERCACHE_SECRET_FILE)")
        expectProblem(["secretFile": "/no/such/file"], "--secret-file", "/no/such/file", "cannot be read")
        try withFile("\n") { expectProblem(["secretFile": $0], "is empty", "openssl") }
        try withFile("short\n") { expectProblem(["secretFile": $0], "5 bytes") }
        try withFile("two words, long enough\n") { expectProblem(["secretFile": $0], "white space") }
        for text in ["7600", "127.0.0.1", "127.0.0.1:", "127.0.0.1:70000", "::1:7600", ":7600"] {
            expectProblem(["bind": text], "--bind", "HOST:PORT")
        }
        for text in ["", "128", "MB", "-1MB", "12XB", "99999999999999999999GB", "99999999999GB"] {
            expectProblem(["memory": text], "128MB")
        }
        expectProblem(["peers": "127.0.0.1:7600,oops"], "--peers", "HOST:PORT,HOST:PORT")
        expectProblem(["peers": "127.0.0.1:7600", "dns": "cache:7600"], "use only one of them")
        expectProblem(["dns": "cache"], "NAME:PORT")
        expectProblem(["role": "proxy"], "--peers", "--dns")
        expectProblem(["role": "master"], "peer, observer or proxy")
        expectProblem(["admin": "0.0.0.0:7601"], "--admin-token-file")
        expectProblem(["minimumPeers": "0"], "from 1 to 65535")
        let peer = try CachePeer(configuration: try configuration([:]))
        for (options, advice) in [
            ([:], "--redis (PEERCACHE_REDIS) is missing"), (["redis": "0.0.0.0:6379"], "--redis-password-file"),
            (["redis": "6379"], "HOST:PORT"),
            (["redis": "127.0.0.1:0", "copies": "8"], "from 1 to 7"),
        ] as [([String: String], String)] {
            do {
                _ = try settings(options).redisPort(peer)
                Issue.record("expected an error for \(options)")
            } catch {
                #expect("\(error)".contains(advice), "\(error)")
            }
        }
        #expect(throws: PeerCacheError.self) { try settings(["logLevel": "loud"]).logLevel }
    }
}
#endif
