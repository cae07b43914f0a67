#if Configuration
import Configuration
import Foundation
import SystemPackage
import Testing
import PeerCacheTestTraits

@testable import PeerCache

/// Tests `CachePeerConfiguration(reading:)`.
@Suite(.parallel) struct ConfigurationReadingTests {
    private func read(_ values: [String: ConfigValue]) throws -> CachePeerConfiguration {
        let keys = values.map { (AbsoluteConfigKey(["peercache", $0.key]), $0.value) }
        return try CachePeerConfiguration(reading: ConfigReader(provider: InMemoryProvider(values: Dictionary(uniqueKeysWithValues: keys))))
    }

    @Test func everySettingIsRead() throws {
        let secret = "0123456789abcdef0123456789abcdef"
        let found = try read([
            "cluster": "shop", "bind": "[::1]:7700", "advertise": "cache.example.com:7701", "peers": "a:7600, b:7600",
            "secret": ConfigValue(.string("\(secret)\n"), isSecret: true),
            "memory": "128MB", "valueMax": "1 MB", "zone": "z", "name": "n", "region": "eu", "minimumPeers": 3,
            "otherRegion": "us=c:7600,d:7600", "tier": "redis://localhost:6379/0", "admin": "0.0.0.0:7601",
            "adminToken": "fedcba9876543210\r\n",
        ])
        #expect(found.cluster == "shop")
        #expect(found.role == .peer)
        #expect(found.bind == .init(host: "::1", port: 7700))
        #expect(found.advertise == .init(host: "cache.example.com", port: 7701))
        #expect("\(found.discovery)".contains(#"["a:7600", "b:7600"]"#))
        #expect(found.security?.kind == .sharedSecret(secret, accepting: []))
        #expect(found.memory == .megabytes(128))
        #expect(found.limits.valueBytesMax == 1 << 20)
        #expect(found.identity.zone == "z")
        #expect(found.identity.name == "n")
        #expect(found.identity.region == "eu")
        #expect(found.minimumPeers == 3)
        #expect("\(found.otherRegions)".contains(#"["c:7600", "d:7600"]"#))
        #expect(found.otherRegions.keys.contains("us"))
        #expect(found.tier != nil)
        #expect(found.admin == .init(port: 7601, host: "0.0.0.0", token: "fedcba9876543210"))

        let observer = try read([
            "role": "proxy", "dns": "cache.internal:7600", "tlsCertificate": "/c", "tlsKey": "/k", "tlsRoots": "/r", "tlsNames": "n",
        ])
        #expect(observer.role == .observer)
        #expect("\(observer.discovery)".contains("cache.internal"))
        #expect("\(observer.security as Any)".contains("mutualTLS"))
    }

    @Test func missingOrEmptySettingsUseDefaults() throws {
        for found in [try read([:]), try read(["memory": "", "bind": "", "peers": "", "secret": "", "zone": ""])] {
            let standard = CachePeerConfiguration(cluster: "peercache")
            #expect(found.cluster == standard.cluster)
            #expect(found.memory == standard.memory)
            #expect(found.bind == standard.bind)
            #expect(found.security == nil)
            #expect(found.admin == nil)
            #expect(found.minimumPeers == nil)
            _ = try CachePeer(configuration: found)
        }
    }

    @Test func arraysAndNumbersAreAccepted() throws {
        let found = try read(["peers": ConfigValue(.stringArray(["a:1", "b:2"]), isSecret: false), "name": 7])
        #expect("\(found.discovery)".contains(#"["a:1", "b:2"]"#))
        #expect(found.identity.name == "7")
    }

    @Test func environmentVariablesMatchThoseOfTheNode() throws {
        let file = FileManager.default.temporaryDirectory.appending(path: "peercache-\(UUID().uuidString)")
        try Data("0123456789abcdef\n".utf8).write(to: file)
        defer { try? FileManager.default.removeItem(at: file) }
        let variables = ["PEERCACHE_SECRET_FILE": file.path, "PEERCACHE_SECRET": "of another program", "PEERCACHE_MINIMUM_PEERS": "2"]
        let found = try CachePeerConfiguration(
            reading: ConfigReader(provider: EnvironmentVariablesProvider(environmentVariables: variables))
        )
        #expect(found.security?.kind == .sharedSecret("0123456789abcdef", accepting: []))
        #expect(found.minimumPeers == 2)
    }

    @Test(arguments: [
        ("memory", "1.5", "expected a size with a unit, for example 128MB or 2GB"), ("bind", "7600", "expected HOST:PORT"),
        ("minimumPeers", "0", "expected a number from 1 to 65535"), ("role", "master", "expected peer, observer or proxy"),
        ("peers", "a", "expected HOST:PORT,HOST:PORT"), ("secretFile", "/no/such/file", "the file cannot be read"),
    ])
    func invalidSettingErrorSuggestsARemedy(name: String, value: String, advice: String) throws {
        let error = #expect(throws: PeerCacheError.self) { try read([name: ConfigValue(.string(value), isSecret: false)]) }
        let message = try #require(error).message
        #expect(message.hasPrefix("peercache.\(name) (PEERCACHE_"), "\(message)")
        #expect(message.contains(") is \"\(value)\": \(advice)"), "\(message)")
        #expect(error?.code == .invalidConfiguration)
    }

    @Test func environmentFileWithCRLFIsRefusedWithoutPrintingIt() async throws {
        let file = FileManager.default.temporaryDirectory.appending(path: "peercache-\(UUID().uuidString)")
        try Data("PEERCACHE_MEMORY=128MB\r\nPEERCACHE_SECRET=0123456789abcdef\r\n".utf8).write(to: file)
        defer { try? FileManager.default.removeItem(at: file) }
        let reader = ConfigReader(provider: try await EnvironmentVariablesProvider(environmentFilePath: .init(file.path)))
        do {
            // Reading succeeds if this version of swift-configuration splits lines at CRLF. Otherwise, the error must mention CRLF.
            let found = try CachePeerConfiguration(reading: reader)
            #expect(found.memory == .megabytes(128))
            #expect(found.security != nil)
        } catch {
            #expect(error.message.contains("CRLF"), "\(error)")
            #expect(!error.message.contains("0123456789abcdef"), "\(error)")
        }
    }

    @Test func errorMessageOmitsTheSecret() throws {
        let error = #expect(throws: PeerCacheError.self) { try read(["secret": "two words, long enough"]) }
        #expect(
            try #require(error).message
                == "PEERCACHE_SECRET has white space in it; expected at least 16 bytes without white space. "
                + "To generate a value, run: openssl rand -hex 32"
        )
    }
}
#endif
