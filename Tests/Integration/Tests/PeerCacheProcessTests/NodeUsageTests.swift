import Foundation
import Testing

/// Tests how the `peercache-node` executable reports invalid settings.
@Suite(.integration) struct NodeUsageTests {
    @Test func invalidSettingExitsWithUsageError() throws {
        let process = Process()
        let output = Pipe()
        process.executableURL = Programs.url(of: "peercache-node")
        process.arguments = ["--redis", "127.0.0.1:0", "--bind", "127.0.0.1:0"]
        process.environment = ProcessInfo.processInfo.environment.merging(
            ["PEERCACHE_BIND": "nowhere", "PEERCACHE_MEMORY": "lots", "PEERCACHE_ZONE": ""]) { $1 }
        process.standardError = output
        try process.runSerialized()
        let text = String(decoding: output.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        process.waitUntilExit()
        #expect(process.terminationStatus == 64)
        #expect(
            text.contains("Error: --memory (PEERCACHE_MEMORY) is \"lots\": expected a size with a unit, for example 128MB or 2GB"),
            "\(text)"
        )
    }
}
