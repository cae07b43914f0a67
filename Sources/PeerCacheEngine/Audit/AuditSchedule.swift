/// How often a cache is audited. `CacheOptions.Audit` documents the fields.
package struct AuditSchedule: Hashable, Sendable {
    package var interval: Duration
    package var keys: Int
    package var grace: Duration

    package init(interval: Duration, keys: Int, grace: Duration) {
        self.interval = interval
        self.keys = keys
        self.grace = grace
    }
}
