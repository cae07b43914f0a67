import Foundation
import PeerCacheWireSamples

/// A TCP client that sends raw bytes to a loopback port and reads until the server closes the connection. Its calls block, so ``roundTrip(_:_:)``
/// runs them on a separate thread.
final class RawRequest {
    struct SyscallError: Error {
        let call: String
        let errno: CInt
    }

    private let descriptor: CInt

    init(port: Int) throws {
        descriptor = makeTCPSocket()
        var timeout = timeval(tv_sec: 20, tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &timeout, socklen_t(MemoryLayout.size(ofValue: timeout)))
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = UInt16(port).bigEndian
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        let size = socklen_t(MemoryLayout.size(ofValue: address))
        let result = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { connect(descriptor, $0, size) }
        }
        guard result == 0 else {
            throw SyscallError(call: "connect", errno: errno)
        }
    }

    deinit {
        close(descriptor)
    }

    func send(_ text: String) {
        var bytes = Array(text.utf8)[...]
        while !bytes.isEmpty {
            let count = bytes.withUnsafeBytes { Foundation.send(descriptor, $0.baseAddress, $0.count, CInt(MSG_NOSIGNAL)) }
            if count <= 0 {
                return
            }  // The server has closed the connection, but its response may still be readable.
            bytes = bytes.dropFirst(count)
        }
    }

    /// Reads until the server closes the connection.
    func readAll() throws -> String {
        var all: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 65_536)
        while true {
            let count = recv(descriptor, &buffer, buffer.count, 0)
            if count < 0, errno == ECONNRESET {
                break
            }
            guard count >= 0 else {
                throw SyscallError(call: "recv", errno: errno)
            }
            if count == 0 {
                break
            }
            all += buffer[..<count]
        }
        return String(decoding: all, as: UTF8.self)
    }

    static func blocking<Success: Sendable>(_ body: @escaping @Sendable () throws -> Success) async throws -> Success {
        try await withCheckedThrowingContinuation { continuation in
            Thread.detachNewThread { continuation.resume(with: Result { try body() }) }
        }
    }

    static func roundTrip(_ port: Int, _ text: String) async throws -> String {
        try await blocking {
            let connection = try RawRequest(port: port)
            connection.send(text)
            return try connection.readAll()
        }
    }

    static func get(_ port: Int, _ path: String, headers: String = "") async throws -> String {
        try await roundTrip(port, "GET \(path) HTTP/1.1\r\nHost: 127.0.0.1:\(port)\r\n\(headers)\r\n")
    }
}
