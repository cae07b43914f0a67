internal import PeerCacheCore

/// Wakes whoever waits for something that another part of the peer brings about: a connection, a placement, a slot that has been gathered.
///
/// Whoever changes such a thing calls ``notify()`` afterwards; the waiting tasks then look whether it is what they wait for. One signal for all
/// changes is enough, as they are rare and there is somebody who waits only while members come and go.
package final class ChangeSignal: Sendable {
    private struct Waiter {
        /// Nil: it is looking.
        var continuation: UnsafeContinuation<Void, Never>?
        /// Something has changed since it began to look.
        var hasNews = false
        /// Its time is over, or its task was cancelled.
        var isOver = false
    }
    private struct State {
        var waiters: [UInt64: Waiter] = [:]  // the order in which they are woken does not matter
        var next: UInt64 = 0
    }
    private let state = Lock(State())

    package init() {}

    /// Something has changed. Call it after the change, when others can see it. O(waiting tasks), nearly always none.
    package func notify() {
        let woken = state.withLock { state in
            var woken: [UnsafeContinuation<Void, Never>] = []
            for id in Array(state.waiters.keys) {
                state.waiters[id]?.hasNews = true
                if let continuation = state.waiters[id]?.continuation { woken.append(continuation) }
                state.waiters[id]?.continuation = nil
            }
            return woken
        }
        for continuation in woken { continuation.resume() }
    }

    /// Waits until the condition holds. It is evaluated at once and after each change.
    /// - Parameter deadlineNanoseconds: in monotonic time.
    /// - Returns: false when the deadline passed, or the task was cancelled, before the condition held.
    @discardableResult
    package func wait(until deadlineNanoseconds: Int64 = .max, for condition: () -> Bool) async -> Bool {
        if condition() { return true }
        guard ClusterClock.monotonicNanoseconds < deadlineNanoseconds else { return false }
        let id = state.withLock { state in
            state.next += 1
            state.waiters[state.next] = Waiter(hasNews: true)  // what changed before it was entered
            return state.next
        }
        let timer = deadlineNanoseconds == .max ? nil : Task { await self.end(id, at: deadlineNanoseconds) }
        defer {
            timer?.cancel()
            state.withLock { _ = $0.waiters.removeValue(forKey: id) }
        }
        return await withTaskCancellationHandler {
            while await nextChange(id) { if condition() { return true } }
            return condition()
        } onCancel: {
            end(id)
        }
    }

    /// False: the time is over.
    private func nextChange(_ id: UInt64) async -> Bool {
        await withUnsafeContinuation { (continuation: UnsafeContinuation<Void, Never>) in
            let mustWait = state.withLock { state in
                guard let waiter = state.waiters[id], !waiter.hasNews, !waiter.isOver else { return false }
                state.waiters[id]?.continuation = continuation
                return true
            }
            if !mustWait { continuation.resume() }
        }
        return state.withLock { state in
            state.waiters[id]?.hasNews = false
            return state.waiters[id]?.isOver == false
        }
    }

    private func end(_ id: UInt64, at deadlineNanoseconds: Int64) async {
        do { try await ClusterClock.sleep(for: .nanoseconds(deadlineNanoseconds - ClusterClock.monotonicNanoseconds)) } catch { return }
        end(id)
    }

    private func end(_ id: UInt64) {
        let continuation = state.withLock { state in
            state.waiters[id]?.isOver = true
            defer { state.waiters[id]?.continuation = nil }
            return state.waiters[id]?.continuation
        }
        continuation?.resume()
    }
}
