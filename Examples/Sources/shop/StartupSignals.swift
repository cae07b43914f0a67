import Foundation

/// Makes SIGTERM and SIGINT end the process until the `ServiceGroup` takes them over. There is nothing to hand off before then.
///
/// The kernel discards a signal for process 1 if it has no handler, so a container that is stopped during startup would keep running.
func exitOnSignalsDuringStartup() {
    for number in [SIGTERM, SIGINT] {
        signal(number) { _ in _exit(EXIT_SUCCESS) }
    }
}
