/// The bytes with which the RESP types begin.
enum RespType {
    static var simpleString: UInt8 { UInt8(ascii: "+") }
    static var error: UInt8 { UInt8(ascii: "-") }
    static var integer: UInt8 { UInt8(ascii: ":") }
    static var bulkString: UInt8 { UInt8(ascii: "$") }
    static var array: UInt8 { UInt8(ascii: "*") }

    // These types exist only in RESP3.
    static var verbatimString: UInt8 { UInt8(ascii: "=") }
    static var double: UInt8 { UInt8(ascii: ",") }
    static var set: UInt8 { UInt8(ascii: "~") }
    static var map: UInt8 { UInt8(ascii: "%") }
}
