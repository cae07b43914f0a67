#ifndef C_SERVICE_RECORDS_H
#define C_SERVICE_RECORDS_H

#include <stdint.h>

// One SRV record (RFC 2782).
struct peercache_service {
    uint16_t priority, weight, port;
    char target[256];
    // The target's addresses, or empty strings if the response lists none. The sizes are INET_ADDRSTRLEN and INET6_ADDRSTRLEN.
    char ipv4[16];
    char ipv6[46];
};

// Looks up the SRV records of a name, blocking the thread. Stores up to `max` records and returns the total number. Returns -2 if the name or
// its records do not exist, and -1 for other errors. In both cases, `*reason` is set to a static string.
// If `server_port` is not 0, queries that port on 127.0.0.1 instead of the system's name server. With musl, it is ignored.
int peercache_services(const char *name, uint16_t server_port, struct peercache_service *services, int max, const char **reason);

#endif
