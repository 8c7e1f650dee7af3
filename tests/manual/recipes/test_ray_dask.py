"""The page on Ray, Dask and notebooks, on joblib and Dask's local schedulers. A cluster of Ray or Dask would contact outside addresses."""

import json
import textwrap

import pytest
from programs import eventually

from ..pages import page_of, write_page
from .builds import LIBRARIES

pytestmark = pytest.mark.slow


@pytest.fixture
def url(bed):
    return bed.server()


@pytest.fixture
def python(start, tmp_path):
    """Runs a script beside the page's files: the page's job.py, unless there is other code."""

    def python(code=None, changes=()):
        write_page(page_of("job.py"), tmp_path, 0, changes)
        if code:
            (tmp_path / "job.py").write_text(textwrap.dedent(code))
        return start("python", "job.py", PYTHONPATH=str(LIBRARIES / "python"))

    return python


def test_joblib_workers_share_the_lock(python, client):
    with client.lock("results") as lease:
        job = python()
        eventually(lambda: client.inspect("results").waiters == 2, job.__repr__)
    fences = json.loads(job.exits().out)
    assert len(set(fences)) == 8 and min(fences) > lease.fence
    assert not client.inspect("results").held


def test_a_task_that_names_the_client_itself_is_told_what_to_do(python):
    job = python(changes=[("import joblib\nimport locks", "import joblib\nfrom locks import client"), ("with locks.client", "with client")])
    assert "write locks.client inside the task" in job.exits(1).err


def test_dask_processes_use_the_client_of_the_module(python):
    job = python("""
        import dask, locks

        def write(part):
            with locks.client.lock("results", wait=60) as lease:
                return lease.fence

        if __name__ == "__main__":
            print(list(dask.compute(*map(dask.delayed(write), range(8)), scheduler="processes", num_workers=2)))
    """)
    assert len(set(json.loads(job.exits().out))) == 8


@pytest.mark.parametrize("scheduler", ["threads", "processes"])
def test_dask_stores_one_chunk_at_a_time(scheduler, python, client, tmp_path):
    with client.lock("results"):
        job = python(f"""
            import time
            import dask.array
            from shared_lock import SharedLock

            class File:
                def __setitem__(self, where, chunk):
                    with open("journal", "a", buffering=1) as journal:
                        journal.write("begin\\n")
                        time.sleep(0.05)
                        journal.write("end\\n")

            if __name__ == "__main__":
                chunks = dask.array.arange(8, chunks=1)
                dask.array.store(chunks, File(), lock=SharedLock("results"), scheduler="{scheduler}", num_workers=2, chunksize=1)
        """)
        eventually(lambda: client.inspect("results").waiters == 2, job.__repr__)
        assert not (tmp_path / "journal").exists()
    job.exits()
    assert (tmp_path / "journal").read_text() == "begin\nend\n" * 8
    assert not client.inspect("results").held


def test_a_shared_lock_is_a_context_manager_that_releases_after_an_error(python):
    job = python("""
        import locks
        from shared_lock import SharedLock

        try:
            with SharedLock("results"):
                print(locks.client.inspect("results").held)
                raise KeyError
        except KeyError:
            print(locks.client.inspect("results").held)
    """)
    assert job.exits().out.split() == ["True", "False"]


def test_a_shared_lock_can_be_tried_without_blocking(python):
    """xarray does so when it collects an open file."""
    job = python("""
        from shared_lock import SharedLock

        lock = SharedLock("results")
        print(lock.acquire(False), lock.acquire(False))
        lock.release()
        print(lock.acquire(False))
    """)
    assert job.exits().out.split() == ["True", "False", "True"]


def test_a_shared_lock_is_pickled_without_its_lease_or_url(python):
    python("""
        import pickle
        from shared_lock import SharedLock

        lock = SharedLock("results")
        lock.acquire()
        assert b"redis" not in pickle.dumps(lock) and pickle.loads(pickle.dumps(lock)).leases == {}
        lock.release()
    """).exits()


def test_a_shared_lock_reports_a_loss_at_its_release(python):
    job = python("""
        import locks
        from shared_lock import SharedLock

        lock = SharedLock("results")
        lock.acquire()
        locks.client.break_lock("results")
        lock.release()
    """)
    assert "LockLostError" in job.exits(1).err


def test_a_cell_can_be_rerun_with_a_block_but_not_with_a_bare_acquire(python):
    notebook = python("""
        import os, quorlock

        client = quorlock.Client(os.environ["QUORLOCK_URL"], wait=2)
        for cell in ["with client.lock('a') as lease: pass", "lease = client.acquire('a')"]:
            for run in range(2):
                try:
                    exec(cell)
                    print("ran")
                except quorlock.LockBusyError:
                    print("busy")
    """)
    assert notebook.exits().out.split() == ["ran", "ran", "ran", "busy"]
