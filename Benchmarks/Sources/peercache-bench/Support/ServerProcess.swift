import ArgumentParser
import Foundation

/// A process that listens on a port of 127.0.0.1.
protocol ListeningProcess {
    var port: Int { get }
    var processIdentifier: Int32 { get }
    func stop()
}

/// An external server that the benchmark starts on a free port. It never outlives this process, even after a crash.
final class ServerProcess: ListeningProcess {
    let port: Int
    let processIdentifier: Int32
    private let shell: ChildProcess

    /// Starts a Redis server without persistence. The server still needs a directory, because a Redis replica writes to disk when it
    /// receives data from its primary.
    static func redis(_ options: String = "", system: RedisRun.System = .redis) throws -> ServerProcess {
        try ServerProcess("\(system)-server --port PORT --bind 127.0.0.1 --dir FOLDER --save '' --appendonly no \(options)")
    }

    /// - Parameter command: The shell command that starts the server. `PORT` is replaced with the port, `OTHER` with a second free port,
    ///   and `FOLDER` with an empty directory that is deleted along with the server.
    init(_ command: String) throws {
        port = try Self.freePort()
        let command = command.replacing("PORT", with: "\(port)").replacing("OTHER", with: "\(try Self.freePort())")
            .replacing("FOLDER", with: "\"$folder\"")
        // The shell ignores interrupts and waits for its input to close. It then kills the server and cleans up.
        shell = try ChildProcess(
            "/bin/sh",
            [
                "-c",
                "trap '' INT TERM HUP; folder=$(mktemp -d); cd \"$folder\"; \(command) >/dev/null & "
                    + "echo $!; cat >/dev/null; kill -9 $!; wait; rm -r \"$folder\"",
            ]
        )
        processIdentifier = try Int32(shell.readLine()) ?? 0
        for _ in 0..<200 {
            if let connection = try? TextConnection(port: port) {
                connection.end()
                return
            }
            usleep(20_000)
        }
        throw ValidationError("\(command) did not start listening")
    }

    func stop() {
        shell.stop()
    }

    /// Asks the kernel for a free port. The port is released before this method returns, but the kernel is unlikely to reuse it soon.
    static func freePort() throws -> Int {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(descriptor) }
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        var address = sockaddr_in.loopback(port: 0)
        let isBound = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, length) == 0 && getsockname(descriptor, $0, &length) == 0
            }
        }
        guard isBound else {
            throw ValidationError("no free port on 127.0.0.1: \(String(cString: strerror(errno)))")
        }
        return Int(UInt16(bigEndian: address.sin_port))
    }
}

/// A blocking connection to a server that speaks a line-based protocol.
struct TextConnection {
    private let descriptor: Int32

    init(port: Int) throws {
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        let address = sockaddr_in.loopback(port: UInt16(truncatingIfNeeded: port))
        let result = withUnsafePointer(to: address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard result == 0 else {
            end()
            throw ValidationError("nothing is listening on port \(port)")
        }
    }

    func end() {
        close(descriptor)
    }

    func send(_ bytes: [UInt8]) throws {
        var sent = 0
        while sent < bytes.count {
            let count = bytes.withUnsafeBytes { write(descriptor, $0.baseAddress.map { $0 + sent }, $0.count - sent) }
            guard count > 0 else {
                throw ValidationError("the server closed the connection")
            }
            sent += count
        }
    }

    /// Reads until the received data ends with `text`, and returns all of it.
    func receive(until text: String) throws -> String {
        var received: [UInt8] = []
        var part = [UInt8](repeating: 0, count: 65_536)
        while !received.suffix(text.utf8.count).elementsEqual(text.utf8) {
            let count = read(descriptor, &part, part.count)
            guard count > 0 else {
                throw ValidationError("the server closed the connection")
            }
            received += part[..<count]
        }
        return String(decoding: received, as: UTF8.self)
    }

    /// Reads the available bytes into the buffer from `offset` on, and returns their number.
    func receive(into buffer: inout [UInt8], at offset: Int) throws -> Int {
        let count = buffer.withUnsafeMutableBytes { read(descriptor, $0.baseAddress.map { $0 + offset }, $0.count - offset) }
        guard count > 0 else {
            throw ValidationError("the server closed the connection")
        }
        return count
    }

    /// Reads and discards `count` bytes.
    func skip(_ count: Int) throws {
        var left = count
        var part = [UInt8](repeating: 0, count: 65_536)
        while left > 0 {
            let count = read(descriptor, &part, min(left, part.count))
            guard count > 0 else {
                throw ValidationError("the server closed the connection")
            }
            left -= count
        }
    }
}

extension sockaddr_in {
    fileprivate static func loopback(port: UInt16) -> sockaddr_in {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        return address
    }
}
