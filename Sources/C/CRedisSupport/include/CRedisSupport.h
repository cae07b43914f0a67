#ifndef PEERCACHE_REDIS_SUPPORT_H
#define PEERCACHE_REDIS_SUPPORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// Adds two decimal numbers as Redis does, and writes the sum without an exponent and without zeros at its end.
/// Returns 0; 1: `number` is none; 2: `increment` is none; 3: the sum is no number that can be written.
int peercache_add_decimals(const char *number, const char *increment, char *sum, size_t room);

// Runs scripts of Redis clients in Lua 5.1, within bounds of time and memory that no script can pass. Scripts reach nothing but what `redis.call`
// gives them. Errors of Lua jump over the frames between, so all of Lua is in C, and Swift is only called where nothing jumps.

typedef struct {
    const char *bytes;
    size_t count;
} peercache_text;

/// Bytes that grow, in the protocol's form 2. Free them with peercache_reply_free.
typedef struct {
    char *bytes;
    size_t count, room;
} peercache_reply;

/// False: there is no memory for so many.
bool peercache_reply_append(peercache_reply *reply, const void *bytes, size_t count);
void peercache_reply_free(peercache_reply *reply);

typedef enum {
    peercache_script_done,
    /// The reply is the text of the error, without a sign in front.
    peercache_script_failed,
    /// `command` said so.
    peercache_script_stopped,
    /// It ran for too long.
    peercache_script_late,
    /// It needed more memory than its limit.
    peercache_script_out_of_memory,
} peercache_script_end;

typedef enum {
    /// Does a command, and appends its reply.
    peercache_script_command,
    /// Appends the SHA-1 of the one argument in hexadecimal, as it is.
    peercache_script_digest,
} peercache_script_request;

typedef struct {
    /// Under which it is kept when it is compiled: 40 characters.
    const char *digest;
    peercache_text text;
    const peercache_text *keys;
    int key_count;
    const peercache_text *arguments;
    int argument_count;
    /// Nanoseconds of the monotonic clock.
    int64_t deadline;
    /// Seeds `math.random`.
    uint64_t random_seed;
    /// Compiles it, and no more.
    bool only_compiles;
    /// False: the script ends here, as `stopped`.
    bool (*perform)(void *context, peercache_script_request request, const peercache_text *arguments, int count, peercache_reply *reply);
    void *context;
} peercache_script_run;

typedef struct peercache_script_engine peercache_script_engine;

/// Returns NULL if there is no memory. `bytes_max` limits a script's live data. Together with its garbage, it can use twice as much.
peercache_script_engine *peercache_script_engine_new(size_t bytes_max);
void peercache_script_engine_free(peercache_script_engine *engine);

/// Bytes that it keeps.
size_t peercache_script_engine_bytes(const peercache_script_engine *engine);

/// One at a time. Puts what the script returned into `reply`.
peercache_script_end peercache_script_engine_run(
    peercache_script_engine *engine, const peercache_script_run *run, peercache_reply *reply);

#endif
