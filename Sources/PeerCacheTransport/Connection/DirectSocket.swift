internal import NIOCore

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Lets any thread write to a channel's socket, so that a request need not wake the event loop. The channel must have no pending writes.
///
/// This class duplicates the channel's descriptor. The channel may close the original at any time, and the system may reuse its number.
final class DirectSocket: Sendable {
    private let descriptor: CInt

    /// Returns nil if the process is near its descriptor limit or the channel has no socket. Must be called on the event loop.
    init?(_ channel: any Channel) {
        let duplicate = try? channel.pipeline.syncOperations.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) {
            fcntl($0, F_DUPFD_CLOEXEC, 0)
        }
        guard let duplicate, duplicate >= 0 else { return nil }
        guard !FileDescriptors.isNearLimit(newDescriptor: duplicate) else {
            close(duplicate)
            return nil
        }
        descriptor = duplicate
    }

    deinit {
        close(descriptor)
    }

    /// Writes as much as possible without blocking, and leaves the rest in the buffer. The channel's next write reports any error.
    func write(_ buffer: inout ByteBuffer) {
        #if canImport(Darwin)
        let flags = MSG_DONTWAIT  // The channel has already set `SO_NOSIGPIPE`.
        #else
        let flags = CInt(MSG_DONTWAIT) | CInt(MSG_NOSIGNAL)
        #endif
        buffer.readWithUnsafeReadableBytes { bytes in
            let sentCount = send(descriptor, bytes.baseAddress, bytes.count, flags)
            return max(0, sentCount)
        }
    }
}
