import Foundation

/// Terminates this process when its parent process exits.
enum ParentWatch {
    /// Starts a thread that reads standard input until EOF. Standard input is a pipe from the parent, and the kernel closes it even if the
    /// parent is killed. At EOF, the thread requests a graceful shutdown. It forces an exit if the shutdown takes more than five seconds.
    static func start() {
        let thread = Thread {
            var byte: UInt8 = 0
            while true {
                let count = read(STDIN_FILENO, &byte, 1)
                if count == 0 || (count < 0 && errno != EINTR) {
                    break
                }
            }
            kill(getpid(), SIGTERM)
            sleep(5)
            _exit(1)
        }
        thread.stackSize = 128 * 1024
        thread.start()
    }
}
