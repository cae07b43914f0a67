#ifndef PEERCACHE_CHEAP_H
#define PEERCACHE_CHEAP_H

/// Returns the free pages of glibc's allocator to the system, and does nothing with other C libraries. Swift cannot import `malloc_trim`.
void peercache_trim_heap(void);

/// Makes glibc's allocator return each block of at least `bytes` to the system when it is freed. Does nothing with other C libraries.
void peercache_map_large_blocks(int bytes);

#endif
