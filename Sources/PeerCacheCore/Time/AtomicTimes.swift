public import Synchronization

// These conformances let an `Atomic` hold a time. Each type is represented by its only field.

extension TimeSpan: AtomicRepresentable {
    @usableFromInline package typealias AtomicRepresentation = Int64.AtomicRepresentation

    @inlinable package static func encodeAtomicRepresentation(_ value: consuming TimeSpan) -> AtomicRepresentation {
        Int64.encodeAtomicRepresentation(value.nanoseconds)
    }

    @inlinable package static func decodeAtomicRepresentation(_ storage: consuming AtomicRepresentation) -> TimeSpan {
        TimeSpan(nanoseconds: Int64.decodeAtomicRepresentation(storage))
    }
}

extension MonotonicTime: AtomicRepresentable {
    @usableFromInline package typealias AtomicRepresentation = Int64.AtomicRepresentation

    @inlinable package static func encodeAtomicRepresentation(_ value: consuming MonotonicTime) -> AtomicRepresentation {
        Int64.encodeAtomicRepresentation(value.nanoseconds)
    }

    @inlinable package static func decodeAtomicRepresentation(_ storage: consuming AtomicRepresentation) -> MonotonicTime {
        MonotonicTime(nanoseconds: Int64.decodeAtomicRepresentation(storage))
    }
}

extension WallTime: AtomicRepresentable {
    @usableFromInline package typealias AtomicRepresentation = UInt64.AtomicRepresentation

    @inlinable package static func encodeAtomicRepresentation(_ value: consuming WallTime) -> AtomicRepresentation {
        UInt64.encodeAtomicRepresentation(value.milliseconds)
    }

    @inlinable package static func decodeAtomicRepresentation(_ storage: consuming AtomicRepresentation) -> WallTime {
        WallTime(milliseconds: UInt64.decodeAtomicRepresentation(storage))
    }
}

extension TimeToLive: AtomicRepresentable {
    @usableFromInline package typealias AtomicRepresentation = UInt64.AtomicRepresentation

    @inlinable package static func encodeAtomicRepresentation(_ value: consuming TimeToLive) -> AtomicRepresentation {
        UInt64.encodeAtomicRepresentation(value.milliseconds)
    }

    @inlinable package static func decodeAtomicRepresentation(_ storage: consuming AtomicRepresentation) -> TimeToLive {
        TimeToLive(milliseconds: UInt64.decodeAtomicRepresentation(storage))
    }
}

extension ClockReading: AtomicRepresentable {
    @usableFromInline package typealias AtomicRepresentation = UInt64.AtomicRepresentation

    @inlinable package static func encodeAtomicRepresentation(_ value: consuming ClockReading) -> AtomicRepresentation {
        UInt64.encodeAtomicRepresentation(value.rawValue)
    }

    @inlinable package static func decodeAtomicRepresentation(_ storage: consuming AtomicRepresentation) -> ClockReading {
        ClockReading(rawValue: UInt64.decodeAtomicRepresentation(storage))
    }
}

extension ClockOffset: AtomicRepresentable {
    @usableFromInline package typealias AtomicRepresentation = Int64.AtomicRepresentation

    @inlinable package static func encodeAtomicRepresentation(_ value: consuming ClockOffset) -> AtomicRepresentation {
        Int64.encodeAtomicRepresentation(value.milliseconds)
    }

    @inlinable package static func decodeAtomicRepresentation(_ storage: consuming AtomicRepresentation) -> ClockOffset {
        ClockOffset(milliseconds: Int64.decodeAtomicRepresentation(storage))
    }
}

extension TickSpan: AtomicRepresentable {
    @usableFromInline package typealias AtomicRepresentation = UInt32.AtomicRepresentation

    @inlinable package static func encodeAtomicRepresentation(_ value: consuming TickSpan) -> AtomicRepresentation {
        UInt32.encodeAtomicRepresentation(value.ticks)
    }

    @inlinable package static func decodeAtomicRepresentation(_ storage: consuming AtomicRepresentation) -> TickSpan {
        TickSpan(ticks: UInt32.decodeAtomicRepresentation(storage))
    }
}
