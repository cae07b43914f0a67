#ifndef PEERCACHE_CXXHASH_H
#define PEERCACHE_CXXHASH_H

#define XXH_INLINE_ALL   // Use xxHash as a header-only library, so calls are inlined and nothing is linked.
#include <xxhash.h>

/// Returns the XXH3-64 hash of `count` bytes, keyed with a 192-byte secret. `bytes` may be NULL only if `count` is 0.
/// This uses a secret instead of a seed, because there are published keys that collide for every seed.
static inline uint64_t peercache_xxh3_64(const void *bytes, size_t count, const void *secret) {
    return XXH3_64bits_withSecret(bytes, count, secret, 192);
}

/// Returns the XXH3-64 hash of `count` bytes with the public default secret. Use it for names and ring points, never for application keys.
static inline uint64_t peercache_xxh3_64_seeded(const void *bytes, size_t count, uint64_t seed) {
    return XXH3_64bits_withSeed(bytes, count, seed);
}

/// Prefetches the cache line at an address, which need not be valid. It neither dereferences the address nor blocks. Swift has no equivalent.
static inline void peercache_prefetch(const void *address) {
    __builtin_prefetch(address);
}

/// Waits for some nanoseconds without touching memory, for use in a spin loop. Swift has no equivalent.
static inline void peercache_pause(void) {
#if defined(__x86_64__)
    __builtin_ia32_pause();
#elif defined(__aarch64__)
    __asm__ volatile("isb");
#endif
}

#endif
