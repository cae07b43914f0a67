import NIOCore
import PeerCache
import Testing
import PeerCacheTestTraits

#if SwiftProtobuf
import SwiftProtobuf
#endif

private struct Page: Codable, Equatable {
    var title: String
    var lines: [String]
    var version: UInt64 = 7
}

@Suite(.parallel) struct CodecTests {
    private let page = Page(title: "Kettles", lines: (0..<200).map { "a line of text, number \($0)" })

    #if Zstd
    @Test func compressedValuesRoundTripAndAreSmaller() throws {
        let plain = ValueCodec<Page>.json
        let codec = plain.compressed()
        let bytes = try codec.encode(page)
        #expect(bytes.readableBytes < (try plain.encode(page).readableBytes) / 3)
        #expect(try codec.decode(bytes) == page)
        #expect(codec.name == "json+zstd")
    }

    @Test func smallOrIncompressibleValuesAreStoredUncompressed() throws {
        let codec = ValueCodec<[UInt8]>.bytes.compressed(above: 100)
        var number: UInt32 = 1
        let noise = (0..<5000).map { _ -> UInt8 in
            number = number &* 1_664_525 &+ 1_013_904_223
            return UInt8(truncatingIfNeeded: number >> 24)
        }
        for value in [[], [1], [UInt8](repeating: 0, count: 99), noise] {
            #expect(try codec.encode(value).readableBytes == value.count)
            #expect(try codec.decode(codec.encode(value)) == value)
        }
        // This value starts with the zstd magic number, so it could be mistaken for compressed data.
        let marked: [UInt8] = [0x28, 0xb5, 0x2f, 0xfd, 1, 2, 3]
        #expect(try codec.decode(codec.encode(marked)) == marked)
        #expect(try codec.decode(codec.encode(marked + noise)) == marked + noise)
    }

    /// Peers compare versions without decoding the value.
    @Test func versionPrefixStaysUncompressed() throws {
        for codec in [ValueCodec<Page>.json.versioned { $0.version }.compressed(), .json.compressed().versioned { $0.version }] {
            var bytes = try codec.encode(page)
            #expect(try codec.decode(bytes) == page)
            #expect(bytes.readableBytes < 2000)
            #expect(bytes.readInteger(as: UInt64.self) == 7)
        }
    }

    @Test func decompressedSizeIsLimited() throws {
        let zeros = [UInt8](repeating: 0, count: 1 << 20)
        let large = ValueCodec<[UInt8]>.bytes.compressed()
        let bytes = try large.encode(zeros)
        #expect(bytes.readableBytes < 1000)
        let small = ValueCodec<[UInt8]>.bytes.compressed(inflatedMax: zeros.count - 1)
        #expect(throws: (any Error).self) { try small.decode(bytes) }
        #expect(try small.decode(small.encode(zeros)) == zeros)
        for length in 4..<bytes.readableBytes {
            #expect(throws: (any Error).self) { try large.decode(bytes.getSlice(at: 0, length: length) ?? bytes) }
        }
    }
    #endif

    #if SwiftProtobuf
    @Test func protobufMessagesRoundTrip() throws {
        let codec = ValueCodec<Google_Protobuf_StringValue>.protobuf
        let value = Google_Protobuf_StringValue("text")
        let bytes = try codec.encode(value)
        #expect(Array(bytes.readableBytesView) == [0x0a, 4] + Array("text".utf8))
        #expect(try codec.decode(bytes) == value)
        #expect(codec.name == "protobuf:google.protobuf.StringValue")
    }
    #endif
}
