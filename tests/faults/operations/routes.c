/* Preloaded into a worker, so that it reaches every server through a proxy, also at addresses that a cluster or a sentinel announces.
 *
 * ROUTES has words such as "127.0.0.1:6379=41000": an address, and the port of its proxy on 127.0.0.1.
 * ADDRESSES lists the IPv4 addresses of the name "members.test". A lookup of "silent.test" never returns.
 * With SLOW_DNS, a lookup takes 2 s. */
#include <arpa/inet.h>
#include <assert.h>
#include <dlfcn.h>
#include <netdb.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* The worker reads this. */
atomic_long connection_attempts;

/* For each descriptor, the address that the client has asked for. */
static struct sockaddr_in peers[1024];

int connect(int socket, const struct sockaddr *address, socklen_t length) {
    int (*next)(int, const struct sockaddr *, socklen_t) = dlsym(RTLD_NEXT, "connect");
    if (address->sa_family != AF_INET) return next(socket, address, length);

    assert((size_t)socket < sizeof peers / sizeof *peers);
    struct sockaddr_in target = peers[socket] = *(const struct sockaddr_in *)address;
    char host[INET_ADDRSTRLEN], key[32];
    inet_ntop(AF_INET, &target.sin_addr, host, sizeof host);
    snprintf(key, sizeof key, "%s:%d=", host, ntohs(target.sin_port));
    const char *route = strstr(getenv("ROUTES"), key);
    if (!route) {
        fprintf(stderr, "no route for %s\n", key);
        abort();
    }
    connection_attempts++;
    target.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    target.sin_port = htons(atoi(route + strlen(key)));
    return next(socket, (const struct sockaddr *)&target, sizeof target);
}

int getpeername(int socket, struct sockaddr *address, socklen_t *length) {
    int (*next)(int, struct sockaddr *, socklen_t *) = dlsym(RTLD_NEXT, "getpeername");
    int result = next(socket, address, length);
    if (result == 0 && address->sa_family == AF_INET) memcpy(address, &peers[socket], sizeof *peers);
    return result;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **list) {
    int (*next)(const char *, const char *, const struct addrinfo *, struct addrinfo **) = dlsym(RTLD_NEXT, "getaddrinfo");
    while (name && !strcmp(name, "silent.test")) pause();
    if (getenv("SLOW_DNS")) sleep(2);
    if (!name || strcmp(name, "members.test")) return next(name, service, hints, list);

    char host[INET_ADDRSTRLEN];
    int used;
    for (const char *rest = getenv("ADDRESSES"); sscanf(rest, "%15s%n", host, &used) == 1; rest += used) {
        if (next(host, service, hints, list)) return EAI_FAIL;
        while (*list) list = &(*list)->ai_next;
    }
    return 0;
}
