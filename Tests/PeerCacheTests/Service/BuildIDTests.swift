import Foundation
import PeerCacheTestTraits
import Testing

@testable import PeerCache

/// Tests how `.build` identifies an executable.
@Suite(.parallel) struct BuildIDTests {
    private static let id = Array<UInt8>(1...16)

    private static func words(_ values: UInt32...) -> [UInt8] {
        values.flatMap { value in withUnsafeBytes(of: value.littleEndian) { Array($0) } }
    }

    private static func zeros(_ count: Int) -> [UInt8] {
        [UInt8](repeating: 0, count: count)
    }

    /// Returns an ELF file with one segment, whose first note is of another vendor and needs padding.
    private static func elf(buildID: [UInt8]?) -> [UInt8] {
        var notes = words(3, 1, 3)
        notes += Array("Go\0\0x\0\0\0".utf8)
        if let buildID {
            notes += words(4, UInt32(buildID.count), 3)
            notes += Array("GNU\0".utf8)
            notes += buildID
        }
        let header = [[0x7F], Array("ELF".utf8), [2, 1], zeros(26), words(64, 0), zeros(16), words(1, 0)]
        let segment = [words(4, 0, 120, 0), zeros(16), words(UInt32(notes.count), 0), zeros(16)]
        return Array(header.joined()) + Array(segment.joined()) + notes
    }

    /// Returns a Mach-O file, whose first load command is of another type.
    private static func machO(uuid: [UInt8]?) -> [UInt8] {
        var file = words(0xFEED_FACF, 0, 0, 0, uuid == nil ? 1 : 2, 0, 0, 0)
        file += words(0x19, 16, 0, 0)
        if let uuid {
            file += words(0x1B, 24)
            file += uuid
        }
        return file
    }

    private func find(_ file: some Sequence<UInt8>) -> [UInt8]? {
        Array(file).withUnsafeBytes(BuildID.find)
    }

    private func identity(_ contents: [UInt8]) throws -> String? {
        let file = FileManager.default.temporaryDirectory.appending(path: "executable-\(UUID())")
        try Data(contents).write(to: file)
        defer { try? FileManager.default.removeItem(at: file) }
        return Executable.identity(ofFileAt: file.path)
    }

    @Test(arguments: [elf(buildID: id), machO(uuid: id)]) func identityIsTheBuildID(file: [UInt8]) throws {
        #expect(try identity(file) == "0102030405060708090a0b0c0d0e0f10")
        #expect(try identity(file + [1, 2, 3]) == identity(file))
    }

    @Test(arguments: [elf(buildID: nil), elf(buildID: []), machO(uuid: nil), Array("another format".utf8)])
    func identityWithoutABuildIDFollowsTheContents(file: [UInt8]) throws {
        #expect(find(file) == nil)
        let first = try #require(try identity(file + [1]))
        #expect(try identity(file + [1]) == first)
        #expect(try identity(file + [2]) != first)
    }

    @Test func unreadableFileHasNoIdentity() {
        #expect(Executable.identity(ofFileAt: "/nonexistent/executable") == nil)
    }

    @Test(arguments: [elf(buildID: id), machO(uuid: id)]) func damagedFileYieldsNoOtherID(file: [UInt8]) {
        for count in 0..<file.count {
            #expect(find(file.prefix(count)) == nil)
        }
        for offset in 0..<file.count - Self.id.count {
            var damaged = file
            damaged[offset] = 0xFF
            #expect([nil, Self.id].contains(find(damaged)), "offset \(offset)")
        }
    }

    @Test func thisExecutableHasABuildID() throws {
        let contents = try Data(contentsOf: URL(filePath: Executable.currentPath), options: .alwaysMapped)
        let id = contents.withUnsafeBytes(BuildID.find)
        // On macOS, the tests run in a helper that may be a universal binary.
        #if os(Linux)
        #expect(id?.hexadecimalDigits == Executable.identity)
        #else
        #expect(id == nil || id?.hexadecimalDigits == Executable.identity)
        #endif
    }
}
