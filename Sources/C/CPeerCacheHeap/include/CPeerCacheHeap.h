#ifndef PEERCACHE_CHEAP_H
#define PEERCACHE_CHEAP_H

/// Returns the free pages of glibc's allocator to the system, and does nothing with other C libraries. Swift cannot import `malloc_trim`.
void peercache_trim_heap(void);

#endif
