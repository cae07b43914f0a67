#if Node
/// The version information that `peercache-node --version` prints.
enum NodeVersion {
    /// When making a release, set this to the release's number. Afterwards, set it to the next version with the suffix `-dev`.
    static let number = "0.8.0-dev"

    /// The version, and the optional features of this build.
    static var description: String {
        #if Lua
        let lua = "with"
        #else
        let lua = "without"
        #endif
        #if TLS
        let tls = "with"
        #else
        let tls = "without"
        #endif
        return "peercache-node \(number) (\(lua) Lua, \(tls) TLS)"
    }
}
#endif
