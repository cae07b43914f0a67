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
    package static let bytesMax = 4 << 20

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
            let part = [UInt8](unsafeUninitializedCapacity: 1 << 14) { $1 = fread($0.baseAddress, 1, $0.count, file) }
            if ferror(file) != 0 {
                throw ReadError(description: String(cString: strerror(errno)))
            }
            if part.isEmpty {
                break
            }
            bytes += part
        }
        return bytes
    }

    /// Returns a text file as UTF-8. Windows PowerShell writes UTF-16, so a file that starts with a UTF-16 byte-order mark is converted.
    /// The result omits that mark. Any other file is returned unchanged.
    package static func readText(_ path: String) throws(ReadError) -> [UInt8] {
        let bytes = try read(path)
        let isLittleEndian = bytes.starts(with: [0xFF, 0xFE])
        guard isLittleEndian || bytes.starts(with: [0xFE, 0xFF]) else { return bytes }
        let units = stride(from: 2, to: bytes.count - 1, by: 2).map { index in
            let unit = UInt16(bytes[index]) << 8 | UInt16(bytes[index + 1])
            return isLittleEndian ? unit.byteSwapped : unit
        }
        guard bytes.count.isMultiple(of: 2), let text = String(validating: units, as: UTF16.self) else {
            throw ReadError(description: "it has a UTF-16 byte-order mark but is not valid UTF-16")
        }
        return Array(text.utf8)
    }
}
