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
