/// Identifies a dialled or accepted connection for the lifetime of the process.
///
/// The machine numbers its dials from 1. The transport numbers accepted connections with ``GossipMachine/inbound(_:)``, which sets the top
/// bit. The two kinds of ID therefore never collide, and the top bit shows which side dialled.
package typealias ConnectionID = UInt64
