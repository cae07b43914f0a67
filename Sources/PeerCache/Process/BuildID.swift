/// Finds the identifier that the linker has derived from an executable's contents: the GNU build ID of an ELF file, or the UUID of a Mach-O
/// file. It understands the 64-bit, little-endian formats. `elf.h` and `mach-o/loader.h` define the layouts.
enum BuildID {
    /// Returns nil if the file has no identifier, is truncated, or has another format, such as that of a universal binary.
    static func find(in file: UnsafeRawBufferPointer) -> [UInt8]? {
        let file = Region(bytes: file)
        let identifier = ELF.buildID(in: file) ?? MachO.uuid(in: file)
        return identifier.map { Array($0.bytes) }
    }
}

/// A part of the file. Reads return nil if they do not fit into it.
private struct Region {
    let bytes: UnsafeRawBufferPointer

    func region(at offset: Int, count: Int) -> Region? {
        guard count <= bytes.count, offset <= bytes.count - count else { return nil }
        return Region(bytes: UnsafeRawBufferPointer(rebasing: bytes[offset..<offset + count]))
    }

    /// Reads an unsigned, little-endian field.
    func field<Field: FixedWidthInteger & UnsignedInteger & BitwiseCopyable>(_: Field.Type, at offset: Int) -> Int? {
        guard let field = region(at: offset, count: MemoryLayout<Field>.size) else { return nil }
        return Int(exactly: Field(littleEndian: field.bytes.loadUnaligned(as: Field.self)))
    }
}

private enum ELF {
    /// The magic number, followed by the codes for 64 bits and little-endian.
    private static let signature: [UInt8] = [0x7F] + "ELF".utf8 + [2, 1]
    private static let segmentTableOffset = 0x20
    private static let segmentCountOffset = 0x38
    private static let segmentHeaderSize = 0x38
    private static let segmentStartOffset = 0x08
    private static let segmentSizeOffset = 0x20
    private static let noteSegmentType = 4

    private static let noteContentSizeOffset = 4
    private static let noteTypeOffset = 8
    private static let noteHeaderSize = 12
    private static let noteAlignment = 4
    private static let buildIDNoteType = 3
    private static let buildIDNoteName = Array("GNU\0".utf8)

    static func buildID(in file: Region) -> Region? {
        guard file.bytes.starts(with: signature) else { return nil }
        guard let tableStart = file.field(UInt64.self, at: segmentTableOffset) else { return nil }
        guard let segmentCount = file.field(UInt16.self, at: segmentCountOffset) else { return nil }
        guard let table = file.region(at: tableStart, count: segmentCount * segmentHeaderSize) else { return nil }

        for header in stride(from: 0, to: table.bytes.count, by: segmentHeaderSize) {
            guard table.field(UInt32.self, at: header) == noteSegmentType else { continue }
            guard let start = table.field(UInt64.self, at: header + segmentStartOffset) else { continue }
            guard let size = table.field(UInt64.self, at: header + segmentSizeOffset) else { continue }
            if let notes = file.region(at: start, count: size), let id = buildID(amongNotes: notes) {
                return id
            }
        }
        return nil
    }

    private static func buildID(amongNotes notes: Region) -> Region? {
        var note = 0
        while let nameSize = notes.field(UInt32.self, at: note), let size = notes.field(UInt32.self, at: note + noteContentSizeOffset) {
            let name = notes.region(at: note + noteHeaderSize, count: nameSize)
            let contentStart = note + noteHeaderSize + padded(nameSize)
            let hasType = notes.field(UInt32.self, at: note + noteTypeOffset) == buildIDNoteType
            if hasType, size > 0, name?.bytes.elementsEqual(buildIDNoteName) == true {
                return notes.region(at: contentStart, count: size)
            }
            note = contentStart + padded(size)
        }
        return nil
    }

    private static func padded(_ size: Int) -> Int {
        (size + noteAlignment - 1) / noteAlignment * noteAlignment
    }
}

private enum MachO {
    private static let magicNumber = 0xFEED_FACF
    private static let commandCountOffset = 16
    private static let headerSize = 32

    private static let commandSizeOffset = 4
    private static let commandHeaderSize = 8
    private static let uuidCommandType = 0x1B
    private static let uuidSize = 16

    static func uuid(in file: Region) -> Region? {
        guard file.field(UInt32.self, at: 0) == magicNumber else { return nil }
        guard let commandCount = file.field(UInt32.self, at: commandCountOffset) else { return nil }

        var command = headerSize
        for _ in 0..<commandCount {
            if file.field(UInt32.self, at: command) == uuidCommandType {
                return file.region(at: command + commandHeaderSize, count: uuidSize)
            }
            guard let size = file.field(UInt32.self, at: command + commandSizeOffset), size >= commandHeaderSize else { return nil }
            command += size
        }
        return nil
    }
}
