/* Three non-blocking acquires in a poll loop, which watches the client's completion queue. */
#include <poll.h>
#include <quorlock.h>
#include <stdio.h>

typedef struct {
    quorlock_call *call;
    quorlock_lease *lease; /* an output must outlive its call */
} job;

int main(void) {
    const char *url = "redis://localhost";
    quorlock_client *client = NULL;
    struct pollfd watched = {-1, POLLIN, 0};
    job jobs[3];
    if (quorlock_client_new(&url, 1, NULL, &client) || quorlock_client_completion_fd(client, &watched.fd)) return 1;

    for (job *j = jobs; j < jobs + 3; j++) {
        if (quorlock_client_acquire(quorlock_client_async(client, j, &j->call), "orders/42", NULL, &j->lease) != QUORLOCK_PENDING) {
            quorlock_call_cancel(j->call); /* it has not started, so it is never reported */
            return 1;
        }
    }
    for (int pending = 3; pending > 0;) {
        void *user;
        poll(&watched, 1, -1);
        while (quorlock_client_next_completion(client, 0, &user) == QUORLOCK_OK && user) {
            job *j = user;
            pending--;
            if (quorlock_call_finish(j->call, NULL) != QUORLOCK_OK) return 1;
            printf("fencing token %llu\n", (unsigned long long)quorlock_lease_fence(j->lease));
            quorlock_lease_free(j->lease); /* releases it without waiting */
        }
    }
    quorlock_client_free(client);
}
