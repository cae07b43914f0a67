#ifndef PEERCACHE_CLIBCRYPTO_INTERNAL_H
#define PEERCACHE_CLIBCRYPTO_INTERNAL_H

#include <stdbool.h>

/// Returns its argument. After a failure, it clears the thread's error queue, so that other users of OpenSSL do not mistake our errors for theirs.
bool peercache_checked(bool succeeded);

/// Finds AES-256-GCM among the ciphers of a provider that stays loaded. It must be called once, before any cipher is created.
bool peercache_aes_gcm_load(const void *algorithms, void *context);

#endif
