import Foundation

/// Optional parts of a member, which would slow down the tests that do not need them. `PEERCACHE_SCENARIO` selects one.
enum Scenario: String {
    /// Adds ``DecodingCaches``.
    case decoding
    /// Adds ``GatedCaches``.
    case loading
    /// Adds ``Logins``.
    case logins
    /// Adds ``PrivateTypes``.
    case privateTypes
    /// Adds ``ReleaseCaches``.
    case releases
    /// Adds ``RenewingCaches``.
    case renewal
    /// Adds the services of ``ShutdownServices``.
    case shutdown

    static var selected: Scenario? { ProcessInfo.processInfo.environment["PEERCACHE_SCENARIO"].flatMap { Scenario(rawValue: $0) } }
}
