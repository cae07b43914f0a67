// Calls AES-256-GCM through OpenSSL's provider interface, which provider-cipher(7) documents. The EVP functions call the same code, but
// their checks and parameter lookups are a large part of the cost of a small frame.

#include "CPeerCacheLibcrypto.h"
#include "Internal.h"

#include <string.h>

#define KEY_BYTES 32
#define NONCE_BYTES 12
#define TAG_BYTES 16

// The following types match OSSL_PARAM, OSSL_DISPATCH and OSSL_ALGORITHM in <openssl/core.h>. Their arrays end with a zeroed element.
typedef struct {
    const char *key;
    unsigned int type;
    void *bytes;
    size_t count;
    size_t returned_count;
} Parameter;

typedef struct {
    int number;
    void (*address)(void);
} Function;

typedef struct {
    const char *names;
    const char *properties;
    const Function *functions;
    const char *description;
} Algorithm;

#define OCTET_STRING 5

// The numbers and signatures match those of OSSL_FUNC_CIPHER_* in <openssl/core_dispatch.h>.
#define FUNCTIONS(F) \
    F(1, void *, cipher_newctx, (void *provider_context)) \
    F(2, int, cipher_encrypt_init, \
      (void *cipher, const unsigned char *key, size_t key_count, const unsigned char *nonce, size_t nonce_count, const Parameter *parameters)) \
    F(3, int, cipher_decrypt_init, \
      (void *cipher, const unsigned char *key, size_t key_count, const unsigned char *nonce, size_t nonce_count, const Parameter *parameters)) \
    F(4, int, cipher_update, (void *cipher, unsigned char *output, size_t *written, size_t capacity, const unsigned char *input, size_t count)) \
    F(5, int, cipher_final, (void *cipher, unsigned char *output, size_t *written, size_t capacity)) \
    F(7, void, cipher_freectx, (void *cipher)) \
    F(10, int, cipher_get_ctx_params, (void *cipher, Parameter *parameters))

// `peercache_aes_gcm_load` writes these variables once.
#define DECLARE(number, result, name, parameters) static result(*name) parameters;
FUNCTIONS(DECLARE)
static void *provider_context;

// An algorithm's names are separated by colons.
static bool has_name(const Algorithm *algorithm, const char *wanted) {
    const char *name = algorithm->names;
    while (true) {
        size_t length = strcspn(name, ":");
        if (length == strlen(wanted) && memcmp(name, wanted, length) == 0) return true;
        if (name[length] == 0) return false;
        name += length + 1;
    }
}

// Returns the zeroed last element if the algorithm lacks the function.
static const Function *find_function(const Algorithm *algorithm, int number) {
    const Function *function = algorithm->functions;
    while (function->number != 0 && function->number != number) function++;
    return function;
}

bool peercache_aes_gcm_load(const void *algorithms, void *context) {
    const Algorithm *algorithm = algorithms;
    while (algorithm->names && !has_name(algorithm, "AES-256-GCM")) algorithm++;
    if (!algorithm->names) return false;
#define FIND(number, result, name, parameters) \
    name = (result(*) parameters)find_function(algorithm, number)->address; \
    if (!name) return false;
    FUNCTIONS(FIND)
    provider_context = context;
    return true;
}

static bool set_key(void *cipher, const void *key, bool encrypts) {
    if (encrypts) return cipher_encrypt_init(cipher, key, KEY_BYTES, NULL, 0, NULL) == 1;
    return cipher_decrypt_init(cipher, key, KEY_BYTES, NULL, 0, NULL) == 1;
}

void *peercache_aes_gcm_new(const void *key, bool encrypts) {
    if (peercache_libcrypto_problem()) return NULL;
    void *cipher = cipher_newctx(provider_context);
    if (peercache_checked(cipher && set_key(cipher, key, encrypts))) return cipher;
    peercache_aes_gcm_free(cipher);
    return NULL;
}

void peercache_aes_gcm_free(void *cipher) {
    if (cipher) cipher_freectx(cipher);
}

// Encrypts or decrypts a message whose nonce has been set. The last step computes the tag, or verifies it.
static bool process(void *cipher, const void *associated, size_t associated_count, const void *input, size_t count, unsigned char *output) {
    size_t written = 0;
    // Associated data has no output, but the provider checks the capacity anyway.
    if (cipher_update(cipher, NULL, &written, associated_count, associated, associated_count) != 1) return false;
    if (cipher_update(cipher, output, &written, count, input, count) != 1 || written != count) return false;
    return cipher_final(cipher, output + count, &written, 0) == 1;
}

static Parameter tag_parameter(void *tag) {
    return (Parameter){.key = "tag", .type = OCTET_STRING, .bytes = tag, .count = TAG_BYTES};
}

bool peercache_aes_gcm_seal(
    void *cipher, const void *nonce, const void *associated, size_t associated_count, const void *input, size_t count, void *output) {
    Parameter tag[] = {tag_parameter((unsigned char *)output + count), {0}};
    if (cipher && cipher_encrypt_init(cipher, NULL, 0, nonce, NONCE_BYTES, NULL) == 1
        && process(cipher, associated, associated_count, input, count, output) && cipher_get_ctx_params(cipher, tag) == 1) {
        return true;
    }
    memset(output, 0, count + TAG_BYTES);
    return cipher && peercache_checked(false);
}

bool peercache_aes_gcm_open(
    void *cipher, const void *nonce, const void *associated, size_t associated_count, const void *input, size_t count, void *output) {
    // The cast is safe: OpenSSL takes a non-const pointer, but only copies the tag.
    Parameter tag[] = {tag_parameter((unsigned char *)input + count), {0}};
    return cipher && peercache_checked(
        cipher_decrypt_init(cipher, NULL, 0, nonce, NONCE_BYTES, tag) == 1 && process(cipher, associated, associated_count, input, count, output));
}
