/// A coding key for a plain string or an array index.
struct MessagePackKey: CodingKey {
    static let `super` = MessagePackKey(stringValue: "super")

    var stringValue: String
    var intValue: Int?

    init(stringValue: String) {
        self.stringValue = stringValue
    }

    init(intValue: Int) {
        stringValue = "Index \(intValue)"
        self.intValue = intValue
    }
}
