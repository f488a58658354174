"""Tests the faults, the chaos and the cluster of the fixtures, and the example of the testing guide."""

import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from shardstream import Error, Node, binary, start

ROOT = Path(__file__).parents[3]
RECORD = {"StreamName": "orders", "PartitionKey": "a", "Data": b"hello"}


def is_running(pid: int) -> bool:
    state = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True).stdout
    return state.strip()[:1] not in ("", "Z")


def eventually(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 300
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_naive_counter_fails_and_correct_one_passes(pytester: pytest.Pytester) -> None:
    """SEEDS=20 tries more schedules."""
    seeds = int(os.environ.get("SEEDS", "1"))
    for _ in range(5):  # A stalled machine may send no put while the responses get lost.
        result = pytester.runpytest_subprocess(ROOT / "examples" / "orders", "-n2", "-p", "no:cacheprovider")
        if "AssertionError: the run has caused no duplicate" not in result.stdout.str():
            break
    result.assert_outcomes(passed=seeds, failed=seeds)
    result.stdout.no_fnmatch_line("FAILED *test_correct_counter*")
    counts = re.findall(r"(?m)^E +AssertionError: counted (\d+) of (\d+) orders", result.stdout.str())
    assert [int(counted) > int(sent) for counted, sent in counts] == [True] * seeds


def test_guide_shows_the_test_of_the_example() -> None:
    shown = re.findall(r"(?s)```python\n(def check_under_chaos.*?)```", (ROOT / "docs/develop/testing.md").read_text())
    assert shown[0] in (ROOT / "examples/orders/test_counters.py").read_text()


def test_ended_faults_keep_their_counts_until_the_reset(shardstream: Node) -> None:
    kinesis = boto3.client("kinesis", config=Config(retries={"total_max_attempts": 1}))
    kinesis.create_stream(StreamName="orders", ShardCount=1)
    shardstream.fault("latency", "orders", delay_ms=1)
    shardstream.fault("lease-errors", table="billing")
    for _ in range(2):
        shardstream.fault("lost-response", "orders")
        with pytest.raises(ClientError, match="InternalFailure"):
            kinesis.put_record(**RECORD)
    shardstream.clear_faults()
    assert shardstream.fault_counts() == {"latency": 2, "lease-errors": 0, "lost-response": 2}
    shardstream.reset()
    assert shardstream.fault_counts() == {}


def test_failed_chaos_raises_and_a_failed_test_ends_the_chaos(shardstream: Node) -> None:
    with pytest.raises(Error, match="no stream orders"), shardstream.chaos("orders", seed=1):
        pass
    boto3.client("kinesis").create_stream(StreamName="orders", ShardCount=1)
    with pytest.raises(ZeroDivisionError), shardstream.chaos("orders", seed=1, seconds=3600) as chaos:
        raise ZeroDivisionError
    assert not chaos.running


def test_reset_and_stop_end_a_forgotten_chaos() -> None:
    with start("--stream", "orders") as node:
        chaos = node.chaos("orders", seed=1, seconds=3600)
        eventually(node.fault_counts)
        node.reset()
        assert not chaos.running
        assert node.fault_counts() == {}
        chaos = node.chaos("orders", seed=1, seconds=3600)
    assert not chaos.running


def test_chaos_ends_with_a_killed_test(shardstream: Node) -> None:
    boto3.client("kinesis").create_stream(StreamName="orders", ShardCount=1)
    code = """if True:
        import os, sys, shardstream
        print(shardstream.Chaos(shardstream.binary(), "orders", 1, 3600, os.environ)._popen.pid, flush=True)
        sys.stdin.read()
    """
    with subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as test:
        assert test.stdout
        pid = int(test.stdout.readline())
        eventually(shardstream.fault_counts)
        test.kill()
    eventually(lambda: not is_running(pid))
    assert "no fault is active" in subprocess.check_output([binary(), "fault", "list"], text=True)


def test_cluster_survives_a_kill_and_leaves_nothing(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with start("--stream", "orders", nodes=3) as cluster, cluster.use_env():
        kinesis = boto3.Session().client("kinesis")
        kinesis.create_stream(StreamName="other", ShardCount=1)
        cluster.fault("kill", node="node-1")
        kinesis.put_record(**RECORD)
        assert cluster.fault_counts()["kill"] > 0
        cluster.reset()
        assert kinesis.list_streams()["StreamNames"] == ["orders"]
        assert "node-3" in subprocess.check_output([binary(), "cluster", "members"], text=True)
        cluster.fault("pause", node="node-2")
        pids = [int(file.read_text()) for file in tmp_path.glob("*/*/pid")]
    assert [is_running(pid) for pid in pids] == [False] * 4
    assert not list(tmp_path.iterdir())


def test_kill_9_of_pytest_leaves_no_cluster(pytester: pytest.Pytester, tmp_path: Path) -> None:
    pytester.makeini("[pytest]\nshardstream_cluster_flags = --stream orders")
    pytester.makepyfile("""
        import os, signal, boto3

        def test(shardstream_cluster):
            assert boto3.client("kinesis").list_streams()["StreamNames"] == ["orders"]
            os.killpg(os.getpid(), signal.SIGKILL)
    """)
    env = {**os.environ, "TMPDIR": str(tmp_path)}
    run = subprocess.run([sys.executable, "-m", "pytest"], env=env, start_new_session=True)
    assert run.returncode == -signal.SIGKILL
    # The playground removes its directory after its processes have ended.
    eventually(lambda: not list(tmp_path.iterdir()))
