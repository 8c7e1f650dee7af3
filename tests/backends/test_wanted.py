"""What a holder sees of its waiters, where that depends on the database. The scenarios `wanted*` have the rest."""

from concurrent.futures import ThreadPoolExecutor

from shared_fixtures import on_backends


@on_backends("mysql")
def test_a_waiter_of_the_same_client_counts_although_it_has_no_connection(connect):
    client = connect()
    # Only 8 waiters of a client have a connection, and the server knows of no others.
    leases = [client.acquire(f"chats/{number}") for number in range(12)]
    with ThreadPoolExecutor(len(leases)) as pool:
        waiters = [pool.submit(client.acquire, lease.name, wait=60) for lease in leases]
        wanted = [lease.wait_wanted(10) for lease in leases]
        for lease, waiter in zip(leases, waiters, strict=True):
            assert lease.release() and waiter.result().release()
    assert all(wanted)
