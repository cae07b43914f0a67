#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Reads small configuration files, such as certificates.
package enum SmallFile {
    /// The maximum number of bytes to read. Configuration files are only a few KiB, but a wrong path could point to a file of any size.
    package static let bytesMax = 4 * 1024 * 1024

    private static let chunkBytes = 16 * 1024
    private static let littleEndianMark: [UInt8] = [0xFF, 0xFE]
    private static let bigEndianMark: [UInt8] = [0xFE, 0xFF]

    /// An error that describes why a file could not be read.
    package struct ReadError: Error, CustomStringConvertible {
        package let description: String
    }

    /// Returns the file's contents, up to ``bytesMax`` bytes.
    package static func read(_ path: String) throws(ReadError) -> [UInt8] {
        guard let file = fopen(path, "r") else {
            throw ReadError(description: String(cString: strerror(errno)))
        }
        defer { fclose(file) }
        var bytes: [UInt8] = []
        while bytes.count < bytesMax {
            let chunk = [UInt8](unsafeUninitializedCapacity: chunkBytes) { buffer, initializedCount in
                initializedCount = fread(buffer.baseAddress, 1, buffer.count, file)
            }
            if ferror(file) != 0 {
                throw ReadError(description: String(cString: strerror(errno)))
            }
            if chunk.isEmpty {
                break
            }
            bytes += chunk
        }
        return bytes
    }

    /// Returns a text file as UTF-8. Windows PowerShell writes UTF-16, so a file that starts with a UTF-16 byte-order mark is converted.
    /// The result omits that mark. Any other file is returned unchanged.
    package static func readText(_ path: String) throws(ReadError) -> [UInt8] {
        let bytes = try read(path)
        let isLittleEndian = bytes.starts(with: littleEndianMark)
        guard isLittleEndian || bytes.starts(with: bigEndianMark) else { return bytes }

        let unitBytes = MemoryLayout<UInt16>.size
        let units = stride(from: bigEndianMark.count, to: bytes.count - 1, by: unitBytes).map { offset in
            let unit: UInt16 = bytes.bigEndian(at: offset)
            return isLittleEndian ? unit.byteSwapped : unit
        }
        guard bytes.count.isMultiple(of: unitBytes), let text = String(validating: units, as: UTF16.self) else {
            throw ReadError(description: "it has a UTF-16 byte-order mark but is not valid UTF-16")
        }
        return Array(text.utf8)
    }
}
