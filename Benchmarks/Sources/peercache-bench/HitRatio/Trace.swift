import Foundation

/// A recorded sequence of requests, read from `NAME.bin.zst`. The file contains the little-endian header `count: UInt32, unique: UInt32`,
/// followed by `count` records of `id: UInt32, size: UInt32`.
struct Trace {
    struct Failure: Error, CustomStringConvertible {
        var description: String
    }

    struct Request {
        var id: Int
        var size: Int
    }

    let requests: [Request]

    /// Decompresses the file with the `zstd` command and parses it.
    /// - Throws: An error if the file or the command is missing, or if the content is malformed.
    init(_ file: URL) throws {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        process.arguments = ["zstd", "--quiet", "--decompress", "--stdout", file.path]
        let output = Pipe()
        process.standardOutput = output
        try process.run()
        let data = try output.fileHandleForReading.readToEnd() ?? Data()
        process.waitUntilExit()
        guard process.terminationStatus == 0 else {
            throw Failure(description: "zstd could not unpack \(file.path)")
        }
        requests = try data.withUnsafeBytes { bytes in
            func word(_ index: Int) -> Int {
                Int(UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: index * 4, as: UInt32.self)))
            }
            guard bytes.count >= 8, bytes.count == 8 + word(0) * 8 else {
                throw Failure(description: "\(file.path) is not a trace")
            }
            let unique = word(1)
            return try (0..<word(0)).map { number in
                let request = Request(id: word(2 + number * 2), size: word(3 + number * 2))
                guard request.id < unique else {
                    throw Failure(description: "\(file.path): id \(request.id) is out of range")
                }
                return request
            }
        }
    }
}
