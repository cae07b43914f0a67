internal import CPeerCacheXXHash

/// Executes the CPU's pause instruction `count` times. This is not in `Lock.swift`, where importing the C module would hide the public
/// import of the mutex.
func pauseSpinning(count: Int) {
    for _ in 0..<count {
        peercache_pause()
    }
}
