#if Node
/// The version information that `peercache-node --version` prints.
enum NodeVersion {
    /// Set this to the tag when making a release, and to the next version with the suffix `-dev` afterwards.
    static let number = "0.1.0-dev"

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
