/// The cursor and the options of `SCAN`, or of its variants for hashes and sets.
struct ScanOptions: Sendable {
    enum Subject {
        /// The keys of a database. The command accepts `TYPE`.
        case keys
        /// The fields of a collection, whose key precedes the cursor. The command accepts `NOVALUES`.
        case fields
    }

    let cursor: Int
    private(set) var glob: Glob?
    private(set) var type: String?
    private(set) var wantsValues = true

    init(_ arguments: Arguments, scanning subject: Subject) throws(CommandError) {
        let position = subject == .keys ? 1 : 2
        guard let number = arguments.integer(position), let cursor = Int(exactly: number), cursor >= 0 else {
            throw CommandError("ERR invalid cursor")
        }
        self.cursor = cursor

        var rest = (position + 1)..<arguments.count
        while let index = rest.popFirst() {
            if subject == .fields, arguments.has("NOVALUES", at: index) {
                wantsValues = false
            } else if arguments.has("MATCH", at: index), let valueIndex = rest.popFirst() {
                glob = try KeyListing.pattern(arguments, at: valueIndex)
            } else if arguments.has("COUNT", at: index), let valueIndex = rest.popFirst() {
                // The count is only a hint, so it is validated and then ignored.
                guard let count = arguments.integer(valueIndex) else { throw .notInteger }
                guard count > 0 else { throw .syntax }
            } else if subject == .keys, arguments.has("TYPE", at: index), let valueIndex = rest.popFirst() {
                type = arguments.text(valueIndex).lowercased()
            } else {
                throw .syntax
            }
        }
    }
}
