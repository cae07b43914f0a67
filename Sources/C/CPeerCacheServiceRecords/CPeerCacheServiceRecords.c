#include "CPeerCacheServiceRecords.h"

#include <arpa/inet.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <netinet/in.h>
#include <resolv.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define ANSWER_MAX 65536

// Queries the SRV records of `name`. Returns the length of the response, or -1 with a <netdb.h> error code in `*error`.
static int ask(const char *name, uint16_t server_port, unsigned char *answer, int *error) {
#if defined(__GLIBC__) || defined(__APPLE__)
    struct __res_state state;
    memset(&state, 0, sizeof state);
    *error = NO_RECOVERY;
    if (res_ninit(&state) != 0) return -1;
    if (server_port != 0) {
        state.nscount = 1;
        state.nsaddr_list[0].sin_family = AF_INET;
        state.nsaddr_list[0].sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        state.nsaddr_list[0].sin_port = htons(server_port);
    }
    int length = res_nsearch(&state, name, ns_c_in, ns_t_srv, answer, ANSWER_MAX);
    *error = state.res_h_errno;
#ifdef __APPLE__
    res_ndestroy(&state);  // res_nclose does not free the state's memory on macOS
#else
    res_nclose(&state);
#endif
#else
    // musl has no per-query resolver state, so the server cannot be overridden.
    (void)server_port;
    int length = res_search(name, ns_c_in, ns_t_srv, answer, ANSWER_MAX);
    *error = h_errno;
#endif
    return length;
}

// Copies the addresses in a response's additional section to the services whose targets they belong to.
static void attach_addresses(ns_msg *message, struct peercache_service *services, int count) {
    for (int index = 0; index < ns_msg_count(*message, ns_s_ar); index += 1) {
        ns_rr record;
        if (ns_parserr(message, ns_s_ar, index, &record) != 0) return;
        int is_ipv4 = ns_rr_type(record) == ns_t_a && ns_rr_rdlen(record) == sizeof(struct in_addr);
        int is_ipv6 = ns_rr_type(record) == ns_t_aaaa && ns_rr_rdlen(record) == sizeof(struct in6_addr);
        if (!is_ipv4 && !is_ipv6) continue;
        for (struct peercache_service *service = services; service < services + count; service += 1) {
            if (strcasecmp(service->target, ns_rr_name(record)) != 0) continue;
            if (is_ipv4) {
                inet_ntop(AF_INET, ns_rr_rdata(record), service->ipv4, sizeof service->ipv4);
            } else {
                inet_ntop(AF_INET6, ns_rr_rdata(record), service->ipv6, sizeof service->ipv6);
            }
        }
    }
}

// Parses the SRV records in a DNS response.
static int records(const unsigned char *answer, int length, struct peercache_service *services, int max, const char **reason) {
    ns_msg message;
    if (ns_initparse(answer, length < ANSWER_MAX ? length : ANSWER_MAX, &message) != 0) {
        *reason = "malformed DNS response";
        return -1;
    }
    int found = 0;
    for (int index = 0; index < ns_msg_count(message, ns_s_an); index += 1) {
        ns_rr record;
        if (ns_parserr(&message, ns_s_an, index, &record) != 0) break;
        if (ns_rr_type(record) != ns_t_srv || ns_rr_rdlen(record) < 7) continue;
        const unsigned char *data = ns_rr_rdata(record);
        struct peercache_service service = {.priority = ns_get16(data), .weight = ns_get16(data + 2), .port = ns_get16(data + 4)};
        if (dn_expand(ns_msg_base(message), ns_msg_end(message), data + 6, service.target, sizeof service.target) < 0) continue;
        if (service.target[0] == 0 || strcmp(service.target, ".") == 0) continue;  // The service is not available.
        if (found < max) services[found] = service;
        found += 1;
    }
    attach_addresses(&message, services, found < max ? found : max);
    return found;
}

int peercache_services(const char *name, uint16_t server_port, struct peercache_service *services, int max, const char **reason) {
    unsigned char *answer = malloc(ANSWER_MAX);
    if (answer == NULL) {
        *reason = "out of memory";
        return -1;
    }
    int error = 0, length = ask(name, server_port, answer, &error), found;
    if (length >= 0) {
        found = records(answer, length, services, max, reason);
    } else {
        *reason = error == HOST_NOT_FOUND ? "no such name"
            : error == NO_DATA            ? "the name has no SRV records"
            : error == TRY_AGAIN          ? "no name server responded"
                                          : "the name server refused the query";
        found = error == HOST_NOT_FOUND || error == NO_DATA ? -2 : -1;
    }
    free(answer);
    return found;
}
