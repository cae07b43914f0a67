internal import PeerCacheCore

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// The user and the checkout that a development cluster belongs to. Other users and checkouts usually have their own databases, so they
/// must not share cached rows. This prevents accidents, and is no access control.
struct DevelopmentScope: Hashable, Sendable {
    let user: UInt32
    /// The result of ``Executable/checkout(of:)``.
    let directory: String
    /// The process's ID if it runs tests. Tests have their own database, although they run in the development server's checkout.
    let testProcess: Int32?

    init(user: UInt32, executable: String) {
        self.user = user
        directory = Executable.checkout(of: executable)
        testProcess = Executable.isTestRunner(executable) ? getpid() : nil
    }

    static var current: DevelopmentScope { DevelopmentScope(user: getuid(), executable: Executable.currentPath) }

    /// The number that peers compare when they connect.
    var fingerprint: UInt64 {
        let checkout = "\(user) \(directory)"
        guard let testProcess else { return publicHash(checkout) }
        return publicHash("\(checkout) test \(testProcess)")
    }
}
