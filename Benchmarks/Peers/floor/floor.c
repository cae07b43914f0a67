// What a get of a neighbour's key takes at least on this machine: two processes send 100 bytes to and fro over 127.0.0.1. As in PeerCache,
// the thread that waits for the answer is not the one that reads the socket, and has to be woken.
//
// Prints a line, then answers each line "get 1 SECONDS" of standard input with one JSON object, as rpc-load does. Ends when that closes.
#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { messageBytes = 100, bucketNanoseconds = 10, buckets = 1 << 20 };

static sem_t answered;

static void check(int isRight, const char *what) {
    if (isRight) return;
    perror(what);
    exit(1);
}

static void transmit(int connection) {
    static const char message[messageBytes];
    check(send(connection, message, sizeof message, MSG_NOSIGNAL) == sizeof message, "send");
}

/// 0: the other side has gone.
static int receive(int connection) {
    char message[messageBytes];
    return recv(connection, message, sizeof message, MSG_WAITALL) == sizeof message;
}

/// Both ends of a connection over TCP.
static void connectPair(int ends[2]) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t length = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    check(bind(listener, (struct sockaddr *)&address, length) == 0 && listen(listener, 1) == 0, "listen");
    check(getsockname(listener, (struct sockaddr *)&address, &length) == 0, "getsockname");
    ends[0] = socket(AF_INET, SOCK_STREAM, 0);
    check(connect(ends[0], (struct sockaddr *)&address, length) == 0, "connect");
    ends[1] = accept(listener, NULL, NULL);
    check(ends[1] >= 0, "accept");
    for (int end = 0; end < 2; end++) setsockopt(ends[end], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    close(listener);
}

static void *readAnswers(void *connection) {
    while (receive(*(int *)connection)) sem_post(&answered);
    check(0, "the server process exited");
    return NULL;
}

static long long now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000LL + time.tv_nsec;
}

/// Microseconds.
static double percentile(const unsigned *counts, long long operations, double share) {
    long long left = (long long)(share * operations);
    int bucket = 0;
    while (bucket < buckets - 1 && (left -= counts[bucket]) >= 0) bucket++;
    return bucket * (double)bucketNanoseconds / 1000;
}

static void measure(int connection, double seconds) {
    static unsigned counts[buckets];  // by latency; the last one has all that took longer
    memset(counts, 0, sizeof counts);
    long long operations = 0, start = now(), before = start, end = start + (long long)(seconds * 1e9);
    while (before < end) {
        transmit(connection);
        while (sem_wait(&answered) != 0) {}
        long long after = now(), bucket = (after - before) / bucketNanoseconds;
        counts[bucket < buckets ? bucket : buckets - 1]++;
        operations++;
        before = after;
    }
    printf("{\"operations\": %lld, \"throughput\": %f, \"p50\": %f, \"p95\": %f, \"p99\": %f}\n", operations,
        operations * 1e9 / (before - start), percentile(counts, operations, 0.5), percentile(counts, operations, 0.95),
        percentile(counts, operations, 0.99));
}

int main(void) {
    int ends[2];
    connectPair(ends);
    pid_t answering = fork();
    check(answering >= 0, "fork");
    if (answering == 0) {
        close(ends[0]);
        while (receive(ends[1])) transmit(ends[1]);
        return 0;
    }
    close(ends[1]);
    pthread_t reader;
    check(sem_init(&answered, 0, 0) == 0 && pthread_create(&reader, NULL, readAnswers, &ends[0]) == 0, "thread");
    setvbuf(stdout, NULL, _IOLBF, 0);
    puts("ready");
    double seconds;
    while (scanf(" get 1 %lf", &seconds) == 1) measure(ends[0], seconds);
    return 0;
}
