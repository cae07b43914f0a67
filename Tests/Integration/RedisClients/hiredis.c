/* hiredis, the C client that many others stand on: commands one by one, and many at once. The port is the first argument. */
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int passed = 0, failed = 0;

static void check(const char *what, int isRight) {
    if (isRight) { passed++; return; }
    failed++;
    printf("%s\n", what);
}

static int is(redisReply *reply, int type, long long number, const char *text) {
    int isRight = reply && reply->type == type && (text ? !strcmp(reply->str, text) : reply->integer == number);
    if (reply) freeReplyObject(reply);
    return isRight;
}

int main(int count, char **arguments) {
    redisContext *client = count > 1 ? redisConnect("127.0.0.1", atoi(arguments[1])) : NULL;
    if (!client || client->err) return printf("no connection\n"), 1;
    check("SELECT", is(redisCommand(client, "SELECT 6"), REDIS_REPLY_STATUS, 0, "OK"));
    check("FLUSHDB", is(redisCommand(client, "FLUSHDB"), REDIS_REPLY_STATUS, 0, "OK"));
    check("SET", is(redisCommand(client, "SET %b %b", "k\0k", (size_t)3, "v w", (size_t)3), REDIS_REPLY_STATUS, 0, "OK"));
    check("GET", is(redisCommand(client, "GET %b", "k\0k", (size_t)3), REDIS_REPLY_STRING, 0, "v w"));
    check("GET of none", is(redisCommand(client, "GET none"), REDIS_REPLY_NIL, 0, NULL));
    check("error", is(redisCommand(client, "GET"), REDIS_REPLY_ERROR, 0, "ERR wrong number of arguments for 'get' command"));
    int isInOrder = 1;
    for (int number = 1; number <= 20000; number++) redisAppendCommand(client, "INCR n%d", number % 10);
    for (int number = 1; number <= 20000; number++) {
        redisReply *reply = NULL;
        if (redisGetReply(client, (void **)&reply) != REDIS_OK) { isInOrder = 0; break; }
        isInOrder &= is(reply, REDIS_REPLY_INTEGER, (number + 9) / 10, NULL);
    }
    check("20,000 commands at once", isInOrder);
    redisFree(client);
    printf("%d passed, %d failed\n", passed, failed);
    return failed > 0;
}
