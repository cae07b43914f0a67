import Foundation

/// Terminates this process when its parent process exits.
enum ParentWatch {
    /// How long the graceful shutdown may take before the process exits anyway.
    private static let shutdownTimeout = Duration.seconds(5)
    /// The thread only makes system calls, so it needs little stack.
    private static let stackBytes = 128 * 1024

    /// Starts a thread that reads standard input until EOF. Standard input is a pipe from the parent, and the kernel closes it even if the
    /// parent is killed. At EOF, the thread requests a graceful shutdown. It forces an exit if the shutdown takes too long.
    static func start() {
        let thread = Thread {
            waitForEndOfInput()
            kill(getpid(), SIGTERM)
            sleep(UInt32(shutdownTimeout.components.seconds))
            _exit(1)
        }
        thread.stackSize = stackBytes
        thread.start()
    }

    /// Discards standard input until it ends or cannot be read.
    private static func waitForEndOfInput() {
        var byte: UInt8 = 0
        while true {
            let count = read(STDIN_FILENO, &byte, 1)
            let wasInterrupted = count < 0 && errno == EINTR
            if count <= 0, !wasInterrupted {
                return
            }
        }
    }
}
