#ifndef PEERCACHE_CLIBCRYPTO_H
#define PEERCACHE_CLIBCRYPTO_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

// Wraps the parts of OpenSSL's libcrypto (version 3 or 4) that peers use. The library is loaded at run time, so building needs neither it nor its
// headers. All functions can be called from any thread. Those that return `bool` return false on failure.

/// Loads the library on the first call. Returns NULL if it is usable, or a human-readable reason if it is not.
const char *peercache_libcrypto_problem(void);

/// Computes a 20-byte `digest`.
bool peercache_sha1(const void *bytes, size_t count, void *digest);

/// Computes a 32-byte `digest`.
bool peercache_sha256(const void *bytes, size_t count, void *digest);

/// Writes a 32-byte HMAC to `mac`. `key` can have any length, but must not be NULL.
bool peercache_hmac_sha256(const void *key, size_t key_count, const void *bytes, size_t count, void *mac);

/// Computes an X25519 shared secret. All buffers have 32 bytes. Also returns false if the public key yields an all-zero secret.
bool peercache_x25519(const void *private_key, const void *public_key, void *shared_secret);

/// Creates an AES-256-GCM cipher with a 32-byte key, for either encryption or decryption. The cipher is not thread-safe. Returns NULL on failure.
void *peercache_aes_gcm_new(const void *key, bool encrypts);

/// Wipes and frees a cipher. Does nothing if `cipher` is NULL.
void peercache_aes_gcm_free(void *cipher);

/// Writes `count` encrypted bytes and a 16-byte tag to `output`, which may equal `input`. On failure, zeroes `output` so that no plaintext remains.
bool peercache_aes_gcm_seal(
    void *cipher, const void *nonce, const void *associated, size_t associated_count, const void *input, size_t count, void *output);

/// Decrypts `count` bytes, followed by a 16-byte tag, from `input` to `output`. If it returns false, the output is not authentic and must not be used.
bool peercache_aes_gcm_open(
    void *cipher, const void *nonce, const void *associated, size_t associated_count, const void *input, size_t count, void *output);

#endif
