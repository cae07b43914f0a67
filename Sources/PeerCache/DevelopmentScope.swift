internal import PeerCacheCore

#if canImport(Darwin)
internal import Foundation
#else
internal import FoundationEssentials
#endif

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
    /// The package's path, or the executable's directory if the executable is not inside `.build`.
    ///
    /// It is nil for a release build outside a checkout. Such a build may be in production on one machine, with a new directory for each
    /// deploy. Every deploy would otherwise start a separate cluster and lose all sessions.
    let directory: String?
    /// The process's ID if it runs tests. Tests have their own database, although they run in the development server's checkout.
    let testProcess: Int32?

    init(user: UInt32, executable: String, isReleaseBuild: Bool) {
        let components = executable.split(whereSeparator: { $0 == "/" })
        let end = components.lastIndex(of: ".build") ?? max(0, components.count - 1)
        let directory = "/" + components[..<end].joined(separator: "/")
        let isInstalled = isReleaseBuild && !FileManager.default.fileExists(atPath: "\(directory)/Package.swift")
        self.user = user
        self.directory = isInstalled ? nil : directory
        testProcess = Executable.isTestRunner(executable) ? getpid() : nil
    }

    static func current(isReleaseBuild: Bool) -> DevelopmentScope {
        DevelopmentScope(user: getuid(), executable: Executable.currentPath, isReleaseBuild: isReleaseBuild)
    }

    /// The number that peers compare when they connect.
    var fingerprint: UInt64 {
        let checkout = "\(user) \(directory ?? "")"
        guard let testProcess else { return publicHash(checkout) }
        return publicHash("\(checkout) test \(testProcess)")
    }
}
