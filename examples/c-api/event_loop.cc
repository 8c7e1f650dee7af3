// Non-blocking calls in C++. A handler receives a std::future that is ready, and whose get() returns the result or throws.
// There are also extend_async, wait_lost_async and close_async.
#include <iostream>
#include <quorlock.hpp>
using namespace std::chrono_literals;

int main() {
    quorlock::client client("redis://localhost");
    quorlock::operation step; // destroying it cancels the call
    step = client.acquire_async("orders/42", quorlock::lock_options().wait(5s), [&](std::future<quorlock::lease> result) {
        auto lease = result.get();
        std::cout << "fencing token " << lease.fence() << '\n';
        step = lease.release_async([](std::future<void> released) { released.get(); });
    });
    while (step.pending()) client.dispatch(1s); // without a loop of your own, dispatch can wait
}
