// Keep the lease in a variable. `if (client.try_acquire("a"))` does not compile, because the temporary would be destroyed
// before the body starts.
#include <iostream>
#include <quorlock.hpp>

int main() {
    quorlock::client client("redis://localhost");
    if (auto lease = client.try_acquire("reports/daily")) {
        std::cout << "fencing token " << lease->fence() << '\n';
        lease->release();
    }
}
