internal import PeerCacheCore

/// The version of a key, which `WATCH` records and `EXEC` compares with the current version.
enum KeyVersion: Sendable {
    case present(Stamp)
    /// The key has no value. The stamp belongs to the key's last removal, or is nil if the owner does not report one. `EXEC` uses the stamp
    /// to detect that the key was created and then deleted after `WATCH`.
    case absent(Stamp?)

    init(_ stored: StoredValue?) {
        if let stored {
            self = .present(stored.stamp)
        } else {
            self = .absent(nil)
        }
    }

    init(_ entry: LockedEntry) {
        if let stored = entry.stored {
            self = .present(stored.stamp)
        } else {
            self = .absent(entry.version)
        }
    }

    func matches(_ other: KeyVersion) -> Bool {
        switch (self, other) {
        case (.present(let stamp), .present(let otherStamp)), (.absent(let stamp?), .absent(let otherStamp?)):
            stamp == otherStamp
        case (.absent, .absent):
            true
        case (.present, .absent), (.absent, .present):
            false
        }
    }
}
