// This module implements the admin port, which serves the health probes, the metrics and the admin pages. `AdminServer` handles HTTP,
// `AdminRouter` routes each request, and `AdminPage` renders HTML from a `ClusterStatus`, which combines the `PeerStatus` of every member.
// The module has no access to a peer except through `AdminDataSource`.

package import NIOCore

/// The interface through which the admin port queries a peer. The `PeerCache` module implements it.
package protocol AdminDataSource: Sendable {
    var isReady: Bool { get }
    var cacheNames: [String] { get }

    /// Returns the metrics in the Prometheus text format.
    func metrics() -> (contentType: String, body: ByteBuffer)
    func clusterStatus() async -> ClusterStatus
    /// Returns whether the keys of a cache must not appear on a page.
    func keysAreSecret(in cache: String) -> Bool
    /// Parses a key with the cache's key type.
    func keyBytes(ofText text: String, in cache: String) throws(KeyLookupError) -> [UInt8]
    /// Looks up a key without loading it.
    func report(key: [UInt8], in cache: String) async throws(KeyLookupError) -> KeyReport
}
