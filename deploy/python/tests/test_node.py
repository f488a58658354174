"""Tests start() and Node with the real program."""

import json
import os
import signal
import subprocess
import tempfile
from importlib import metadata
from pathlib import Path

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from shardstream import Error, Node, binary, start

RECORD = {"StreamName": "orders", "PartitionKey": "a", "Data": b"hello"}


def test_wheel_has_version_and_licences_and_no_dependencies() -> None:
    assert metadata.version("shardstream") in subprocess.check_output([binary(), "version"], text=True)
    assert len(metadata.metadata("shardstream").get_all("License-File")) == 2
    assert not metadata.requires("shardstream")


def test_client_works_across_faults_and_resets(shardstream: Node) -> None:
    kinesis = boto3.client("kinesis", config=Config(retries={"total_max_attempts": 1}))
    for _ in range(2):
        kinesis.create_stream(StreamName="orders", ShardCount=1)
        kinesis.put_record(**RECORD)
        shardstream.fault("internal-error", "orders")
        with pytest.raises(ClientError, match="InternalFailure"):
            kinesis.put_record(**RECORD)
        shardstream.clear_faults()
        kinesis.put_record(**RECORD)
        shardstream.fault("throttle", "orders")
        with pytest.raises(kinesis.exceptions.ProvisionedThroughputExceededException):
            kinesis.put_record(**RECORD)
        shardstream.reset()
    with pytest.raises(Error, match=r"refused POST faults.*orders.*not found"):
        shardstream.fault("throttle", "orders")


@pytest.mark.usefixtures("users_settings")
def test_users_settings_reach_neither_node_nor_clients(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")
    before = dict(os.environ)
    with start("--tls", "--stream", "orders") as node, node.use_env():
        node.reset()
        session = boto3.Session()
        kinesis = session.client("kinesis")
        assert kinesis.meta.endpoint_url == session.client("dynamodb").meta.endpoint_url == node.endpoint
        assert (session.get_credentials().access_key, session.get_credentials().token) == ("test", None)
        assert kinesis.list_streams()["StreamNames"] == ["orders"]
        assert (os.environ["AWS_MAX_ATTEMPTS"], os.environ["no_proxy"]) == ("1", "internal,127.0.0.1")
        subprocess.run([binary(), "put", "orders", "--give-up-after=5s"], input=b"hello\n", check=True)
    assert dict(os.environ) == before


def test_only_the_endpoints_of_mocks_stay(monkeypatch: pytest.MonkeyPatch) -> None:
    # A row has a service, its URL, and the hosts that bypass a proxy if the URL stays. The npm package shares the rows.
    rows = json.loads(Path(__file__).with_name("endpoints.json").read_text())
    monkeypatch.setenv("no_proxy", "internal")
    with start(mocked=["lambda"]) as node:
        for service, url, direct in rows:
            name = f"AWS_ENDPOINT_URL_{service}"
            monkeypatch.setenv(name, url)
            assert (node.env.get(name) == url) == (direct is not None), (name, url)
            assert node.env["no_proxy"] == f"internal,{direct or '127.0.0.1'}"
            monkeypatch.delenv(name)
    with pytest.raises(ValueError, match=r"dynamo.*some of cloudwatch, dynamodb"):
        start(mocked=["dynamo"])


def test_failed_start_shows_the_message_and_leaves_nothing(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with pytest.raises(Error, match=r"(?s)exit status 2.*the number of shards must be"):
        start(env={"SHARDSTREAM_STREAM": "orders:0"})
    assert not list(tmp_path.iterdir())


def test_node_serves_after_more_output_than_a_pipe_holds() -> None:
    with start(env={"GODEBUG": "schedtrace=1,scheddetail=1"}) as node:
        node.reset()
        while os.fstat(node._process._log.fileno()).st_size < 1 << 17:
            node.reset()


def test_calls_say_why_the_node_is_gone(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with start() as node:
        os.kill(node.pid, signal.SIGQUIT)
        node._process.popen.wait(300)
        with pytest.raises(Error, match=r"(?s)exit status 2.*goroutine"):
            node.reset()
    with pytest.raises(Error, match="it was stopped"):
        node.reset()
