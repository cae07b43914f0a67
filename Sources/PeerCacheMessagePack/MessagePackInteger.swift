/// `Codable` containers must have a method for each of ten integer types. This protocol lets one generic method satisfy all ten
/// requirements. The 128-bit types do not conform, because MessagePack cannot represent them.
protocol MessagePackInteger: FixedWidthInteger, Codable {}

extension Int: MessagePackInteger {}
extension Int8: MessagePackInteger {}
extension Int16: MessagePackInteger {}
extension Int32: MessagePackInteger {}
extension Int64: MessagePackInteger {}
extension UInt: MessagePackInteger {}
extension UInt8: MessagePackInteger {}
extension UInt16: MessagePackInteger {}
extension UInt32: MessagePackInteger {}
extension UInt64: MessagePackInteger {}
