/// A queue in which callers wait for a load or a lock. The ``Engine`` keeps serving a queue for as long as it exists, even if its cache has
/// been replaced. Otherwise, its callers could wait forever.
package protocol WaitQueue: AnyObject, Sendable {
    /// Ends the waits that have timed out. Called every 100 ms.
    func tick()
    /// Ends all waits, because ``tick()`` will no longer be called.
    func stop()
}
