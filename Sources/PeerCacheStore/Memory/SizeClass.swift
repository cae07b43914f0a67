/// The item sizes of the slab allocator. There are classes for chunks of keys and values, for entry headers, and for the index.
///
/// Up to 128 bytes, chunk sizes are 8 bytes apart. From there to 2,048 bytes, there are 8 sizes for each power of two. The four largest
/// sizes divide a page into 7, 6, 5 and 4 chunks. Rounding a chunk up to the next size wastes 7 to 9 % on average.
enum SizeClass {
    static let count = 62
    static let chunkMax = 4096
    static let entry: UInt8 = 51
    /// The first index class. These classes hold blocks of 2, 4 … 16 lines, and directories of up to 4,096 bytes.
    static let indexFirst: UInt8 = 52

    @inline(__always)
    static func bytes(_ sizeClass: UInt8) -> Int {
        let number = Int(sizeClass)
        if number < 15 {
            return 16 &+ number &* 8
        }
        if number < 47 {
            let exponent = (number &- 15) &>> 3 &+ 7
            let eighth = (number &- 15) & 7 &+ 9
            return eighth &<< (exponent &- 3)
        }
        return larger(number)
    }

    private static func larger(_ number: Int) -> Int {
        switch number {
        case 47:
            2336
        case 48:
            2728
        case 49:
            3272
        case 50:
            4096
        case 51:
            EntryRef.bytes
        case 52...59:
            (number - 51) * 128
        default:
            2048 << (number - 60)
        }
    }

    /// Returns the smallest class that fits a chunk of 1 to 4,096 bytes.
    @inline(__always)
    static func chunk(_ bytes: Int) -> UInt8 {
        if bytes <= 128 {
            return bytes <= 16 ? 0 : UInt8((bytes &- 9) &>> 3)
        }
        if bytes <= 2048 {
            let exponent = Int.bitWidth &- 1 &- (bytes &- 1).leadingZeroBitCount  // 7...10
            let eighth = (bytes &- 1) &>> (exponent &- 3) &- 8  // 0...7
            return UInt8(15 &+ (exponent &- 7) &* 8 &+ eighth)
        }
        return bytes <= 2336 ? 47 : bytes <= 2728 ? 48 : bytes <= 3272 ? 49 : 50
    }
}
