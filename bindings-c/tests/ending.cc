// Programs that leave the release of their lease to a destructor, or to the exit: `ending URL HOW`.
#include <cstdlib>
#include <cstring>
#include <memory>
#include <quorlock.h>
#include <stdexcept>
#include <thread>

struct Freed {
    void operator()(quorlock_client *client) const { quorlock_client_free(client); }
    void operator()(quorlock_lease *lease) const { quorlock_lease_free(lease); }
};
using Client = std::unique_ptr<quorlock_client, Freed>;
using Lease = std::unique_ptr<quorlock_lease, Freed>;

static Client global_client;
static Lease global_lease;
static thread_local Lease threads_lease;

int main(int, char **argv) {
    const char *url = argv[1], *how = argv[2];
    quorlock_client *made = nullptr;
    quorlock_lease *taken = nullptr;
    if (quorlock_client_new(&url, 1, nullptr, &made) != QUORLOCK_OK) return 2;
    Client client(made);
    if (quorlock_client_acquire(made, "job", nullptr, &taken) != QUORLOCK_OK) return 2;
    Lease lease(taken);
    if (!std::strcmp(how, "exit")) std::exit(0);
    if (!std::strcmp(how, "global")) global_client = std::move(client), global_lease = std::move(lease);
    if (!std::strcmp(how, "forgotten")) (void)client.release(), (void)lease.release();
    if (!std::strcmp(how, "main_thread")) threads_lease = std::move(lease);
    if (!std::strcmp(how, "thread")) std::thread([&] { threads_lease = std::move(lease); }).join();
    return 0;
}
