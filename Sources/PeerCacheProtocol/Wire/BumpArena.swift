internal import CPeerCacheProtobuf

/// A bump allocator for protobuf-c structs. It serves one frame at a time when decoding, and one message at a time when encoding.
///
/// protobuf-c can expand 1 MiB of malicious input into 84 MiB of structs, so the total has a hard cap. An allocation above the cap fails,
/// and the frame is rejected. A reset keeps the first block of memory, so ordinary frames need no heap allocation.
package final class BumpArena {
    private struct State {
        /// The block that allocations come from.
        var current: UnsafeMutableRawPointer
        var currentBytes: Int
        /// The start of the unused part of the current block.
        var offset = 0
        var allocatedBytes = 0
        var cap = 0
        var extraBlocks: [UnsafeMutableRawPointer] = []
    }

    package static let blockBytes = 64 * 1024
    /// The first block of an arena for one message. Freeing 64 KiB makes glibc consolidate its heap, which costs more than most messages.
    static let smallBlockBytes = 1024
    private static let alignment = 16

    private let firstBlock: UnsafeMutableRawPointer
    private let firstBlockBytes: Int
    /// The state needs a stable address, because protobuf-c passes it back to the allocation callback.
    private let state: UnsafeMutablePointer<State>
    private let allocator: UnsafeMutablePointer<ProtobufCAllocator>

    package init(firstBlockBytes: Int = BumpArena.blockBytes) {
        self.firstBlockBytes = firstBlockBytes
        firstBlock = .allocate(byteCount: firstBlockBytes, alignment: Self.alignment)
        state = .allocate(capacity: 1)
        state.initialize(to: State(current: firstBlock, currentBytes: firstBlockBytes))
        allocator = .allocate(capacity: 1)
        allocator.initialize(
            to: ProtobufCAllocator(
                alloc: { data, count in BumpArena.allocate(data, count) },
                free: { _, _ in },  // `reset` frees everything at once.
                allocator_data: UnsafeMutableRawPointer(state)
            )
        )
    }

    deinit {
        reset(cap: 0)
        allocator.deallocate()
        state.deinitialize(count: 1)
        state.deallocate()
        firstBlock.deallocate()
    }

    /// The number of bytes allocated since the last reset.
    package var allocatedBytes: Int { state.pointee.allocatedBytes }

    /// Frees all allocations, and sets the cap for the next frame.
    package func reset(cap: Int) {
        releaseExtraBlocks()
        state.pointee.offset = 0
        state.pointee.allocatedBytes = 0
        state.pointee.cap = cap
    }

    /// Call this after handling a frame, so that an idle connection does not retain the memory of its last frame.
    package func releaseExtraBlocks() {
        guard !state.pointee.extraBlocks.isEmpty else { return }
        for block in state.pointee.extraBlocks {
            block.deallocate()
        }
        state.pointee.extraBlocks.removeAll()
        state.pointee.current = firstBlock
        state.pointee.currentBytes = firstBlockBytes
        // Make every allocation fail until the next reset.
        state.pointee.offset = firstBlockBytes
        state.pointee.cap = 0
    }

    /// Decodes a message, or returns `nil` on failure. The message's pointers are valid until the next reset.
    /// - Parameter initialize: The message type's `init` function. It provides the descriptor, whose address Swift cannot take directly.
    func unpack<Message>(_ bytes: UnsafeRawBufferPointer, _ initialize: (UnsafeMutablePointer<Message>?) -> Void) -> Message? {
        let descriptor = withUnsafeBytes(of: empty(initialize)) { $0.load(as: ProtobufCMessage.self).descriptor }
        let start = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
        guard let message = protobuf_c_message_unpack(descriptor, allocator, bytes.count, start) else { return nil }
        return UnsafeRawPointer(message).load(as: Message.self)
    }

    private static func allocate(_ data: UnsafeMutableRawPointer?, _ count: Int) -> UnsafeMutableRawPointer? {
        guard let state = data?.assumingMemoryBound(to: State.self) else { return nil }
        // Check the size before rounding it, so that the rounding cannot overflow.
        guard count >= 0, count <= state.pointee.cap else { return nil }
        let rounded = roundedUpToAlignment(max(count, 1))
        guard rounded <= state.pointee.cap - state.pointee.allocatedBytes else { return nil }
        state.pointee.allocatedBytes += rounded

        if rounded > state.pointee.currentBytes - state.pointee.offset {
            let usualBytes = min(2 * state.pointee.currentBytes, blockBytes)
            let bytes = max(rounded, usualBytes)
            let block = UnsafeMutableRawPointer.allocate(byteCount: bytes, alignment: alignment)
            state.pointee.extraBlocks.append(block)
            state.pointee.current = block
            state.pointee.currentBytes = bytes
            state.pointee.offset = 0
        }

        let allocation = state.pointee.current + state.pointee.offset
        state.pointee.offset += rounded
        return allocation
    }

    private static func roundedUpToAlignment(_ count: Int) -> Int {
        let mask = alignment - 1
        return (count + mask) & ~mask
    }
}

// MARK: Encoding

extension BumpArena {
    /// Calls `body` with an arena that has no cap. Data that is copied into the arena stays valid until `body` returns.
    static func withTemporary<Result>(_ body: (BumpArena) -> Result) -> Result {
        let arena = BumpArena(firstBlockBytes: smallBlockBytes)
        arena.reset(cap: .max)
        return withExtendedLifetime(arena, body)
    }

    /// Copies the elements of a repeated field, and returns the count and the address that protobuf-c expects.
    func repeated<Element: BitwiseCopyable>(_ elements: some Collection<Element>) -> (count: Int, start: UnsafeMutablePointer<Element>?) {
        let count = elements.count
        guard count > 0 else {
            return (0, nil)
        }
        guard let memory = Self.allocate(state, count * MemoryLayout<Element>.stride) else {
            preconditionFailure("Arena cap exceeded")
        }
        let copy = UnsafeMutableBufferPointer(start: memory.bindMemory(to: Element.self, capacity: count), count: count)
        _ = copy.initialize(fromContentsOf: elements)
        return (count, copy.baseAddress)
    }

    /// Copies the messages of a repeated field, and returns them as the array of pointers that protobuf-c expects.
    func messages<Message: BitwiseCopyable>(_ messages: [Message]) -> (count: Int, start: RepeatedMessages<Message>) {
        let (count, start) = repeated(messages)
        return repeated((0..<count).lazy.map { start?.advanced(by: $0) })
    }

    /// Copies the contents of a bytes field.
    func data(_ bytes: some Collection<UInt8>) -> ProtobufCBinaryData {
        let (count, start) = repeated(bytes)
        return ProtobufCBinaryData(len: count, data: start)
    }
}
