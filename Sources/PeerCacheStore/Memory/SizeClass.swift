/// The item sizes of the slab allocator. There are classes for chunks of keys and values, for entry headers, and for the index.
///
/// Up to 128 bytes, chunk sizes are 8 bytes apart. From there to 2,048 bytes, there are 8 sizes for each power of two. The four largest
/// sizes divide a page into 7, 6, 5 and 4 chunks. Rounding a chunk up to the next size wastes 7 to 9 % on average.
enum SizeClass {
    static let count = 62
    static let chunkMax = 4096
    /// The class of entry headers. All lower classes hold chunks.
    static let entry: UInt8 = 51
    /// The first index class. These classes hold blocks of 2, 4 … 16 lines, and directories of up to 4,096 bytes.
    static let indexFirst: UInt8 = 52

    // Small chunks have 16, 24 … 128 bytes.
    private static let smallBytesMin = 16
    private static let smallBytesMax = 128
    private static let smallStep = 8
    // Medium chunks have 144 to 2,048 bytes. Their size is 9/8 to 16/8 of a power of two, starting with 2^7.
    private static let mediumFirst = 15
    private static let mediumBytesMax = 2048
    private static let mediumExponentMin = 7
    private static let sizesPerDoubling = 8
    // Large chunks have a seventh, a sixth, a fifth or a quarter of a page, rounded down to whole words.
    private static let largeFirst = 47
    private static let seventhOfPage = 2336
    private static let sixthOfPage = 2728
    private static let fifthOfPage = 3272
    /// The first of the two classes for directories that are larger than any block. They have 2,048 and 4,096 bytes.
    private static let directoryFirst = 60

    static func bytes(_ sizeClass: UInt8) -> Int {
        let number = Int(sizeClass)
        if number < mediumFirst {
            return smallBytesMin &+ number &* smallStep
        }
        if number < largeFirst {
            let position = number &- mediumFirst
            let exponent = mediumExponentMin &+ position / sizesPerDoubling
            let eighths = sizesPerDoubling &+ 1 &+ position % sizesPerDoubling
            return eighths &<< eighthShift(exponent)
        }
        return larger(number)
    }

    private static func larger(_ number: Int) -> Int {
        switch number {
        case largeFirst:
            seventhOfPage
        case largeFirst + 1:
            sixthOfPage
        case largeFirst + 2:
            fifthOfPage
        case largeFirst + 3:
            chunkMax
        case Int(entry):
            EntryRef.bytes
        case Int(indexFirst)..<directoryFirst:
            (number - Int(indexFirst) + 1) * IndexWord.linesStep * IndexLine.bytes
        case directoryFirst:
            2048
        default:
            4096
        }
    }

    /// Returns the smallest class that fits a chunk of 1 to 4,096 bytes.
    static func chunk(_ bytes: Int) -> UInt8 {
        if bytes <= smallBytesMin {
            return 0
        }
        if bytes <= smallBytesMax {
            let excess = bytes &- smallBytesMin
            return UInt8((excess &+ smallStep &- 1) / smallStep)
        }
        if bytes <= mediumBytesMax {
            // Subtract one, so that a size that fits a class exactly is not rounded up to the next class.
            let lastByte = bytes &- 1
            let exponent = lastByte.highestBit
            let step = (lastByte &>> eighthShift(exponent)) &- sizesPerDoubling
            return UInt8(mediumFirst &+ (exponent &- mediumExponentMin) &* sizesPerDoubling &+ step)
        }
        return UInt8(largeChunk(bytes))
    }

    private static func largeChunk(_ bytes: Int) -> Int {
        switch bytes {
        case ...seventhOfPage:
            largeFirst
        case ...sixthOfPage:
            largeFirst + 1
        case ...fifthOfPage:
            largeFirst + 2
        default:
            largeFirst + 3
        }
    }

    /// Returns the shift that multiplies by an eighth of 2^`exponent`.
    private static func eighthShift(_ exponent: Int) -> Int {
        exponent &- 3
    }
}
