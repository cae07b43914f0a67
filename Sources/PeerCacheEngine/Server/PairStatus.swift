/// The byte that a `writeMany` response has for each pair. The caller retries a skipped pair individually.
enum PairStatus: UInt8 {
    case written = 0
    case skipped = 1
}
