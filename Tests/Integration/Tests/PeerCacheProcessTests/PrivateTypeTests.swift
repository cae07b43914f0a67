import Testing

/// The reflected name of a `private` or function-local type contains an address, which differs only between real processes.
@Suite(.integration, .serialized, .timeLimit(.minutes(2))) struct PrivateTypeTests {
    @Test func processesShareValuesOfPrivateAndLocalTypes() async throws {
        let first = try MemberProcess("first", advertised: 0, timeout: 10, scenario: .privateTypes)
        defer { first.end() }
        try await eventually("the first member is listening") { !first.address.isEmpty }
        let second = try MemberProcess("second", seeds: [first.address], advertised: 0, timeout: 10, scenario: .privateTypes)
        defer { second.end() }
        for member in [first, second] {
            try await eventually("both members hold slots") { await member.execute("state")?.starts(with: ["ok", "2"]) == true }
        }

        // Whichever process owns a key, either the write or the read goes to the other one.
        for (key, writer, reader) in [(1, first, second), (2, second, first)] {
            #expect(await writer.execute("writePrivate \(key)") == ["ok"])
            #expect(await reader.execute("readPrivate \(key)") == ["ok", writer.id, writer.id, writer.id, writer.id])
        }
    }
}
