package import NIOCore

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

extension Channel {
    /// Sets `FD_CLOEXEC`, which NIO leaves unset. Without it, a child process would keep our port and connections open after this process
    /// is killed with `kill -9`. A child that is spawned before this call still inherits the socket. Must be called on the event loop.
    package func closeOnExec() {
        _ = try? pipeline.syncOperations.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) { fcntl($0, F_SETFD, FD_CLOEXEC) }
    }
}
