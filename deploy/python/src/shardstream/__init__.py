"""Runs a temporary Shardstream node or cluster, a Kinesis endpoint for tests.

with shardstream.start("--stream", "orders") as node, node.use_env():
    boto3.client("kinesis").put_record(StreamName="orders", PartitionKey="a", Data=b"hello")
"""

import json
import os
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from importlib import metadata
from pathlib import Path
from typing import Any, Literal
from urllib.parse import urlsplit

from . import _environment, _moto
from ._chaos import Chaos
from ._error import Error

__all__ = ["Chaos", "Error", "FaultKind", "Node", "binary", "start"]

_FLAGS = ("--ephemeral", "--exit-with-parent", "--transition-delay=0")
_NODE = ("dev", "--listen=127.0.0.1:0", "--grpc-listen=127.0.0.1:0")
_CLUSTER = ("playground", "--gateway-listen=127.0.0.1:0", "--base-port=0")
_PORTS_PER_NODE = 10  # the distance from a cluster's base port to its first broker
_TIMEOUT = 60.0  # seconds for a start, a call or a stop
_LOG_TAIL = 8192  # bytes

type FaultKind = Literal[
    "throttle",
    "internal-error",
    "expired-iterator",
    "lost-response",
    "redeliver",
    "latency",
    "disconnect",
    "lease-errors",
    "kill",
    "pause",
    "cut-off",
    "slow",
]


def binary() -> Path:
    """Return the path of the program that was installed with this package, whatever PATH says."""
    paths = [Path(__file__).parent.parent / "bin" / "shardstream"]  # after pip install --target
    paths += [Path(file.locate()) for file in metadata.files("shardstream") or () if file.name == "shardstream"]
    for path in paths:
        if path.is_file():
            return Path(os.path.abspath(path))
    raise Error("the program shardstream is missing: install the wheel again")


def start(*flags: str, nodes: int = 1, env: Mapping[str, str] | None = None, mocked: Collection[str] = ()) -> Node:
    """Start an empty node, or a cluster of several nodes, on free ports, and return when it serves.

    The flags are those of `shardstream dev`, or for a cluster those of `shardstream playground`. The node inherits no
    settings from this process: env holds its variables. It ends with this process at the latest, and then removes
    its data.

    The node also gets the calls of "cloudwatch", "dynamodb", "lambda" and "sts". List those in mocked that your own
    mock should get.
    """
    own = _environment.own_services(mocked)
    command = _NODE if nodes == 1 else (*_CLUSTER, f"--nodes={nodes}")
    return Node([*command, *_FLAGS, *flags], env or {}, own)


class Node:
    """A running node or cluster, from start(). A `with` block stops it."""

    endpoint: str
    """The URL for Kinesis, and for the DynamoDB and CloudWatch calls of a KCL."""
    certificate: str | None
    """With --tls, the file that clients must trust."""
    pid: int

    def __init__(self, args: Sequence[str], env: Mapping[str, str], own: Collection[str]) -> None:
        self._args = args
        self._node_env = env
        self._own = own
        self._chaos_runs: list[Chaos] = []
        self._launch()

    def _launch(self, *more_flags: str) -> None:
        with tempfile.TemporaryDirectory(prefix="shardstream-ready-") as folder:
            ready = Path(folder, "ready.json")
            self._process = _Process([*self._args, *more_flags, f"--ready-file={ready}"], self._node_env)
            try:
                deadline = time.monotonic() + _TIMEOUT
                while not ready.exists():
                    if self._process.popen.poll() is not None or time.monotonic() > deadline:
                        raise self._process.error("shardstream did not start")
                    time.sleep(0.005)
                fields = json.loads(ready.read_bytes())
            except BaseException:
                self._process.stop()
                raise
        self._operator: str = fields["operator"]
        self.endpoint = fields["endpoint"]
        self.certificate = fields.get("certificate")
        self.pid = fields["pid"]

    @property
    def env(self) -> dict[str, str]:
        """A whole environment for a child process: os.environ, with AWS's SDKs led to this node or your mocks."""
        return _environment.for_clients(self.endpoint, self._operator, self.certificate, self._own)

    @contextmanager
    def use_env(self) -> Iterator[None]:
        """Make env this process's environment in a `with` block. Clients that exist already keep their endpoint."""
        with _environment.applied(self.env), _moto.beside(self.endpoint, self._own):
            yield

    def reset(self) -> None:
        """Remove all streams, queues, channels, tables and faults. The streams of --stream come back empty.

        A cluster starts again at the same addresses, which takes as long as start().
        """
        self._end_chaos()
        if self._args[0] == "dev":
            self._call("POST", "reset", {})
            return
        if self._process.is_stopped:
            raise self._process.error("shardstream can't reset the cluster")
        self._process.stop()
        first_broker = urlsplit("//" + self._operator.partition(",")[0])
        self._launch(f"--base-port={(first_broker.port or 0) - _PORTS_PER_NODE}")

    def fault(
        self,
        kind: FaultKind,
        stream: str | None = None,
        rate: float = 1.0,
        *,
        table: str | None = None,
        node: str | None = None,
        delay_ms: int = 100,
    ) -> None:
        """Inject a fault into a share of a stream's calls, until clear_faults() or reset().

        "lease-errors" takes a table instead. "kill", "pause", "cut-off" and "slow" take a node of a cluster, such as
        "node-2". delay_ms applies to "latency" and "slow".
        """
        spec: dict[str, object] = {"kind": kind, "stream": stream, "table": table, "node": node, "durationMs": 0}
        if node is None:
            spec["rate"] = rate
        if kind in ("latency", "slow"):
            spec["delayMs"] = delay_ms
        self._call("POST", "faults", spec)

    def chaos(self, stream: str, *, seed: int, seconds: float = 10) -> Chaos:
        """Start a random mix of all faults in the background. Use the result in a `with` block.

        The same seed and seconds give the same schedule. reset() and stop() end the run.
        """
        run = Chaos(binary(), stream, seed, seconds, self.env)
        self._chaos_runs.append(run)
        return run

    def _end_chaos(self) -> None:
        while self._chaos_runs:
            self._chaos_runs.pop().stop()

    def fault_counts(self) -> Counter[str]:
        """Return how many calls each kind of fault has affected since the last reset."""
        status = self._call("GET", "faults", None)
        counts = Counter[str]()
        for fault in status["ended"] + status["faults"]:
            counts[fault["kind"]] += fault["calls"]
        return counts

    def clear_faults(self) -> None:
        """End all faults."""
        self._call("DELETE", "faults", None)

    def stop(self) -> None:
        """Stop the node and remove its data. A second call does nothing."""
        self._end_chaos()
        self._process.stop()

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _call(self, method: str, path: str, body: object) -> Any:  # noqa: ANN401
        # pytest imports this package in every run, and gevent must patch ssl before anything imports it.
        import http.client
        import ssl

        # Unlike urllib, http.client uses no proxy.
        address = urlsplit(self.endpoint).netloc
        connection = http.client.HTTPConnection(address, timeout=_TIMEOUT)
        try:
            if self.certificate:
                context = ssl.create_default_context(cafile=self.certificate)
                connection = http.client.HTTPSConnection(address, timeout=_TIMEOUT, context=context)
            with closing(connection):
                connection.request(method, f"/_shardstream/api/{path}", None if body is None else json.dumps(body))
                response = connection.getresponse()
                answer = response.read().decode(errors="replace").strip()
        except (OSError, http.client.HTTPException) as cause:
            raise self._process.error(f"shardstream did not respond {method} {path}: {cause}") from None
        if response.status != 200:
            raise Error(f"shardstream refused {method} {path} with status {response.status}: {answer}")
        return json.loads(answer)


class _Process:
    """The process of a node, and its output."""

    def __init__(self, args: list[str], env: Mapping[str, str]) -> None:
        # A pipe would block the node when it is full, and kill the node before its cleanup when this process dies.
        self._log = tempfile.TemporaryFile()  # noqa: SIM115
        self.popen = subprocess.Popen(
            [binary(), *args],
            stdin=subprocess.DEVNULL,
            stdout=self._log,
            stderr=self._log,
            env={**_environment.ACCOUNT, "TMPDIR": tempfile.gettempdir(), **env},
            start_new_session=True,  # A signal to our process group must leave the node time to remove its data.
        )

    @property
    def is_stopped(self) -> bool:
        return self._log.closed

    def error(self, what: str) -> Error:
        if self.is_stopped:
            return Error(f"{what} (it was stopped)")
        status = self.popen.poll()
        state = "it still runs" if status is None else f"exit status {status}"
        file = self._log.fileno()
        tail = os.pread(file, _LOG_TAIL, max(0, os.fstat(file).st_size - _LOG_TAIL))
        return Error(f"{what} ({state}). Its output ends with:\n{tail.decode(errors='replace')}")

    def stop(self) -> None:
        with self._log:
            self.popen.terminate()
            try:
                self.popen.wait(_TIMEOUT)
            except subprocess.TimeoutExpired:
                self.popen.kill()
                self.popen.wait()
                raise self.error("shardstream did not stop, and was killed") from None
