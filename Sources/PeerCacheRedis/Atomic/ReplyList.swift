/// Collects the replies of a transaction. After their total size exceeds ``Reply/bytesMax``, each further reply is replaced with an error.
struct ReplyList {
    private(set) var items: [Reply] = []
    private var bytes = 0

    mutating func append(_ reply: Reply) {
        bytes += reply.byteCount
        items.append(bytes > Reply.bytesMax ? .tooLong : reply)
    }
}
