"""`quorlock doctor` on a cluster that is down names the dead nodes, not those that report the outage."""

import re

import pytest
from doctor import Report
from programs import eventually


@pytest.mark.slow
@pytest.mark.parametrize("dead", [[2], [1, 2]], ids=["confirmed", "suspected"])
def test_the_dead_nodes_are_named(start, bed, dead):
    bed.ask("reset")
    bed.ask("cluster", 3)
    hosts = [bed.ask("url", node).removeprefix("redis://") for node in range(3)]
    for node in range(3):
        bed.cmd(node, "CONFIG", "SET", "cluster-node-timeout", 500)
    for node in dead:
        bed.ask("kill", node)
    eventually(lambda: "cluster_state:fail" in bed.cmd(0, "CLUSTER", "INFO"))
    for url in (f"redis://{hosts[0]}", f"redis://{','.join(hosts)}"):
        unreachable = Report(start, "--url", url, can_grant=False).risk("reachable")
        assert [host for host in hosts if re.search(f"^{host}: ", unreachable, re.MULTILINE)] == [hosts[node] for node in dead]
        assert len(re.findall("^unknown", start("quorlock", "doctor", "--url", url).exits(69).out, re.MULTILINE)) <= 3
