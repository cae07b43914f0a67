#ifndef PEERCACHE_CLIBCRYPTO_H
#define PEERCACHE_CLIBCRYPTO_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

// What peers need of OpenSSL's libcrypto, of version 3 or 4. It is loaded while the program runs, so that a build needs neither its headers nor the
// library. All functions may be called by any thread, and return false if they failed.

/// Loads the library on the first call. Null: all else here can be used. Otherwise the reason, for people.
const char *peercache_libcrypto_problem(void);

/// `name`: "SHA1" with a `digest` of 20 bytes, or "SHA256" with 32.
bool peercache_digest(const char *name, const void *bytes, size_t count, void *digest);

/// `mac`: 32 bytes. `key` may have any length, and is not null.
bool peercache_hmac_sha256(const void *key, size_t key_count, const void *bytes, size_t count, void *mac);

/// All of 32 bytes. False also for a public key that makes the shared secret zero.
bool peercache_x25519(const void *private_key, const void *public_key, void *shared_secret);

/// AES-256-GCM under a key of 32 bytes, to encrypt or to decrypt. One thread at a time may use it. Null if it failed.
void *peercache_aes_gcm_new(const void *key, bool encrypts);

/// Wipes and frees it. Takes null, too.
void peercache_aes_gcm_free(void *cipher);

/// Writes `count` bytes and a tag of 16 to `output`, which may be `input`. Zeros if it failed: `output` never keeps what was to be encrypted.
bool peercache_aes_gcm_seal(
    void *cipher, const void *nonce, const void *associated, size_t associated_count, const void *input, size_t count, void *output);

/// Reads `count` bytes and a tag of 16 from `input`, and writes `count` bytes to `output`. False: they are not authentic, and must not be used.
bool peercache_aes_gcm_open(
    void *cipher, const void *nonce, const void *associated, size_t associated_count, const void *input, size_t count, void *output);

#endif
