import Foundation

/// Terminates this process when its parent process exits.
enum ParentWatch {
    /// Starts a thread that reads standard input until EOF. The kernel closes that pipe when the parent exits, even if the parent is
    /// killed. The thread then requests a graceful shutdown, and forces an exit if that takes longer than five seconds.
    static func start() {
        let thread = Thread {
            var byte: UInt8 = 0
            while true {
                let count = read(STDIN_FILENO, &byte, 1)
                if count == 0 || (count < 0 && errno != EINTR) { break }
            }
            kill(getpid(), SIGTERM)
            sleep(5)
            _exit(1)
        }
        thread.stackSize = 128 * 1024
        thread.start()
    }
}
