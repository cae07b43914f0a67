/// Remembers which processes have announced each dependency as their own.
///
/// A new peer learns a dependency only from running announcers. After the last announcer has stopped, a new peer's writes would not
/// invalidate the derived values. The ``DependencyGraph`` therefore removes those values.
package final class DependencyAnnouncers: Sendable {
    struct Dependency: Hashable, Comparable, Sendable {
        let dependent: String
        let input: String

        static func < (first: Self, second: Self) -> Bool {
            (first.dependent, first.input) < (second.dependent, second.input)
        }
    }

    private let announcers = Lock<[Dependency: Set<PeerID>]>([:])

    var isEmpty: Bool { announcers.withLock { $0.isEmpty } }

    package func record(_ peer: PeerID, announcing inputs: [String], of dependent: String) {
        announcers.withLock { announcers in
            guard announcers.count < DependencyGraph.edgesMax else { return }
            for input in inputs {
                announcers[Dependency(dependent: dependent, input: input), default: []].insert(peer)
            }
        }
    }

    /// Forgets the announcers that are not among `present`, and returns the dependencies that have none left.
    func unannounced(among present: Set<PeerID>) -> [Dependency] {
        announcers.withLock { announcers in
            for (dependency, peers) in announcers where !peers.isSubset(of: present) {
                announcers[dependency] = peers.intersection(present)
            }
            return announcers.filter(\.value.isEmpty).keys.sorted()
        }
    }

    /// Forgets a dependency, unless it has been announced again.
    func forget(_ dependency: Dependency) {
        announcers.withLock { announcers in
            if announcers[dependency]?.isEmpty == true {
                announcers[dependency] = nil
            }
        }
    }
}
