#include "CPeerCacheLibcrypto.h"
#include "Internal.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdio.h>

// These declarations match <openssl/evp.h>, <openssl/provider.h>, <openssl/crypto.h> and <openssl/err.h>, with `void` in place of opaque types.
#define FUNCTIONS(F) \
    F(int, OPENSSL_init_crypto, (uint64_t options, const void *settings)) \
    F(void, ERR_clear_error, (void)) \
    F(void *, OSSL_LIB_CTX_new, (void)) \
    F(void *, OSSL_PROVIDER_load, (void *context, const char *name)) \
    F(void *, EVP_MD_fetch, (void *context, const char *name, const char *properties)) \
    F(int, EVP_Digest, \
      (const void *bytes, size_t count, unsigned char *digest, unsigned int *digest_count, const void *algorithm, void *engine)) \
    F(unsigned char *, EVP_Q_mac, \
      (void *context, const char *name, const char *properties, const char *digest, const void *parameters, const void *key, size_t key_count, \
       const unsigned char *bytes, size_t count, unsigned char *mac, size_t mac_size, size_t *mac_count)) \
    F(void *, EVP_PKEY_new_raw_private_key_ex, \
      (void *context, const char *type, const char *properties, const unsigned char *key, size_t count)) \
    F(void *, EVP_PKEY_new_raw_public_key_ex, \
      (void *context, const char *type, const char *properties, const unsigned char *key, size_t count)) \
    F(void, EVP_PKEY_free, (void *key)) \
    F(void *, EVP_PKEY_CTX_new_from_pkey, (void *context, void *key, const char *properties)) \
    F(void, EVP_PKEY_CTX_free, (void *agreement)) \
    F(int, EVP_PKEY_derive_init, (void *agreement)) \
    F(int, EVP_PKEY_derive_set_peer, (void *agreement, void *key)) \
    F(int, EVP_PKEY_derive, (void *agreement, unsigned char *secret, size_t *count)) \
    F(void *, OSSL_PROVIDER_get0_provider_ctx, (const void *provider)) \
    F(const void *, OSSL_PROVIDER_query_operation, (const void *provider, int operation, int *must_not_cache))

#define NO_ATEXIT 0x00080000
#define OPERATION_CIPHER 2

#define DECLARE(result, name, parameters) static result(*name) parameters;
FUNCTIONS(DECLARE)

static pthread_once_t once = PTHREAD_ONCE_INIT;
// `load` writes the following variables once.
static char problem[256];
static void *context;
// Finding an algorithm by its name takes longer than hashing a session ID.
static void *sha1;
static void *sha256;

static bool load_cipher(const void *provider) {
    // The default provider is never unloaded and its table of ciphers is static, so its functions can be kept.
    int must_not_cache = 0;
    const void *algorithms = OSSL_PROVIDER_query_operation(provider, OPERATION_CIPHER, &must_not_cache);
    return algorithms && peercache_aes_gcm_load(algorithms, OSSL_PROVIDER_get0_provider_ctx(provider));
}

static void load(void) {
    void *library = dlopen("libcrypto.so.3", RTLD_NOW | RTLD_LOCAL);
    if (!library) {
        const char *reason = dlerror();
        snprintf(problem, sizeof problem, "%s", reason ? reason : "libcrypto.so.3 cannot be loaded");
        library = dlopen("libcrypto.so.4", RTLD_NOW | RTLD_LOCAL);
        if (!library) return;
        problem[0] = 0;
    }
#define FIND(result, name, parameters) \
    *(void **)&name = dlsym(library, #name); \
    if (!name) { \
        snprintf(problem, sizeof problem, "libcrypto is missing the symbol %s", #name); \
        return; \
    }
    FUNCTIONS(FIND)
    // Disable OpenSSL's exit handler, because it would free state that connections still use while the process exits.
    OPENSSL_init_crypto(NO_ATEXIT, NULL);
    // Use a private context, so that neither the system's nor the application's OpenSSL configuration can disable algorithms that peers need.
    context = OSSL_LIB_CTX_new();
    void *provider = context ? OSSL_PROVIDER_load(context, "default") : NULL;
    if (!provider || !load_cipher(provider)) {
        snprintf(problem, sizeof problem, "libcrypto does not support AES-256-GCM");
        return;
    }
    sha1 = EVP_MD_fetch(context, "SHA1", NULL);
    sha256 = EVP_MD_fetch(context, "SHA256", NULL);
    if (!sha1 || !sha256) snprintf(problem, sizeof problem, "libcrypto does not support SHA-1 and SHA-256");
}

const char *peercache_libcrypto_problem(void) {
    pthread_once(&once, load);
    return problem[0] ? problem : NULL;
}

bool peercache_checked(bool succeeded) {
    if (!succeeded) ERR_clear_error();
    return succeeded;
}

bool peercache_sha1(const void *bytes, size_t count, void *digest) {
    if (peercache_libcrypto_problem()) return false;
    return peercache_checked(EVP_Digest(bytes, count, digest, NULL, sha1, NULL) == 1);
}

bool peercache_sha256(const void *bytes, size_t count, void *digest) {
    if (peercache_libcrypto_problem()) return false;
    return peercache_checked(EVP_Digest(bytes, count, digest, NULL, sha256, NULL) == 1);
}

bool peercache_hmac_sha256(const void *key, size_t key_count, const void *bytes, size_t count, void *mac) {
    if (peercache_libcrypto_problem()) return false;
    size_t mac_count = 0;
    return peercache_checked(
        EVP_Q_mac(context, "HMAC", NULL, "SHA256", NULL, key, key_count, bytes, count, mac, 32, &mac_count) && mac_count == 32);
}

bool peercache_x25519(const void *private_key, const void *public_key, void *shared_secret) {
    if (peercache_libcrypto_problem()) return false;
    size_t count = 32;
    void *ours = EVP_PKEY_new_raw_private_key_ex(context, "X25519", NULL, private_key, 32);
    void *theirs = EVP_PKEY_new_raw_public_key_ex(context, "X25519", NULL, public_key, 32);
    void *agreement = ours && theirs ? EVP_PKEY_CTX_new_from_pkey(context, ours, NULL) : NULL;
    bool succeeded = agreement && EVP_PKEY_derive_init(agreement) == 1 && EVP_PKEY_derive_set_peer(agreement, theirs) == 1
        && EVP_PKEY_derive(agreement, shared_secret, &count) == 1 && count == 32;
    EVP_PKEY_CTX_free(agreement);
    EVP_PKEY_free(theirs);
    EVP_PKEY_free(ours);
    return peercache_checked(succeeded);
}
