#include "CPeerCacheAllocationCounter.h"
#include <errno.h>
#include <stddef.h>
#include <stdlib.h>

#if defined(__has_feature)
#if __has_feature(thread_sanitizer) || __has_feature(address_sanitizer) || __has_feature(memory_sanitizer)
#define UNDER_SANITIZER 1
#endif
#endif

#if defined(__GLIBC__) && !defined(UNDER_SANITIZER)

// The executable's own malloc comes before the library's for the whole process; these forward to the real ones.
extern void *__libc_malloc(size_t);
extern void *__libc_calloc(size_t, size_t);
extern void *__libc_realloc(void *, size_t);
extern void *__libc_memalign(size_t, size_t);
extern void __libc_free(void *);
extern size_t malloc_usable_size(void *);

static __thread int64_t allocations;
static __thread int64_t retained_bytes;

int64_t peercache_test_allocations(void) { return allocations; }
int64_t peercache_test_retained_bytes(void) { return retained_bytes; }

static void *counted(void *memory) {
    allocations++;
    retained_bytes += (int64_t)malloc_usable_size(memory);
    return memory;
}

void *malloc(size_t size) { return counted(__libc_malloc(size)); }
void *calloc(size_t count, size_t size) { return counted(__libc_calloc(count, size)); }
void *memalign(size_t alignment, size_t size) { return counted(__libc_memalign(alignment, size)); }
void *aligned_alloc(size_t alignment, size_t size) { return counted(__libc_memalign(alignment, size)); }

void *realloc(void *old, size_t size) {
    retained_bytes -= (int64_t)malloc_usable_size(old);
    return counted(__libc_realloc(old, size));
}

void free(void *memory) {
    retained_bytes -= (int64_t)malloc_usable_size(memory);
    __libc_free(memory);
}

int posix_memalign(void **result, size_t alignment, size_t size) {
    void *memory = counted(__libc_memalign(alignment, size));
    if (memory == NULL) return ENOMEM;
    *result = memory;
    return 0;
}

#else

int64_t peercache_test_allocations(void) { return -1; }
int64_t peercache_test_retained_bytes(void) { return 0; }

#endif
