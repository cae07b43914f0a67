#include "CPeerCacheHeap.h"

#include <stdlib.h>  // Defines __GLIBC__.

#ifdef __GLIBC__
#include <malloc.h>
#endif

void peercache_trim_heap(void) {
#ifdef __GLIBC__
    malloc_trim(0);
#endif
}

void peercache_map_large_blocks(int bytes) {
#ifdef __GLIBC__
    mallopt(M_MMAP_THRESHOLD, bytes);
    // The call above stops glibc from adjusting both thresholds. This is the ratio that it would choose.
    mallopt(M_TRIM_THRESHOLD, 2 * bytes);
#else
    (void)bytes;
#endif
}
