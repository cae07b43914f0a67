internal import PeerCacheEngine

#if os(Linux)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// Identifies the running program for ``CacheOptions/Version/build``.
enum Executable {
    /// A hash of the executable's file, computed at the first use. If the file cannot be read, this process shares its values with no
    /// other, because it could not tell a different build from its own.
    static let identity: String = {
        guard let file, let contents = try? Data(contentsOf: file, options: .alwaysMapped) else {
            return UUID().uuidString
        }
        let hash = contents.withUnsafeBytes { publicHash($0) }
        return String(hash, radix: 16)
    }()

    private static var file: URL? {
        #if os(Linux)
        // This is the running file even if a deploy has replaced the one at its path.
        URL(filePath: "/proc/self/exe")
        #else
        Bundle.main.executableURL
        #endif
    }
}
