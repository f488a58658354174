"""Runs a temporary Shardstream node, a Kinesis endpoint for tests.

with shardstream.start("--stream", "orders") as node, node.use_env():
    boto3.client("kinesis").put_record(StreamName="orders", PartitionKey="a", Data=b"hello")
"""

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import closing, contextmanager
from importlib import metadata
from pathlib import Path
from typing import Literal
from urllib.parse import urlsplit

from . import _environment, _moto

__all__ = ["Error", "Node", "binary", "start"]

_FLAGS = (
    "--ephemeral",
    "--exit-with-parent",
    "--listen=127.0.0.1:0",
    "--grpc-listen=127.0.0.1:0",
    "--transition-delay=0",
)
_TIMEOUT = 60.0  # seconds for a start, a call or a stop
_LOG_TAIL = 8192  # bytes


class Error(Exception):
    """The node did not start, has ended, or refused a call."""


def binary() -> Path:
    """Return the path of the program that was installed with this package, whatever PATH says."""
    paths = [Path(__file__).parent.parent / "bin" / "shardstream"]  # after pip install --target
    paths += [Path(file.locate()) for file in metadata.files("shardstream") or () if file.name == "shardstream"]
    for path in paths:
        if path.is_file():
            return Path(os.path.abspath(path))
    raise Error("the program shardstream is missing: install the wheel again")


def start(*flags: str, env: Mapping[str, str] | None = None, mocked: Collection[str] = ()) -> Node:
    """Start an empty node on a free port, and return when it serves.

    The flags are those of `shardstream dev`. The node inherits no settings from this process: env holds its
    variables. It ends with this process at the latest, and then removes its data.

    The node also gets the calls of "cloudwatch", "dynamodb", "lambda" and "sts". List those in mocked that your own
    mock should get.
    """
    own = _environment.own_services(mocked)
    with tempfile.TemporaryDirectory(prefix="shardstream-ready-") as folder:
        ready = Path(folder, "ready.json")
        process = _Process([*_FLAGS, *flags, f"--ready-file={ready}"], env or {})
        try:
            deadline = time.monotonic() + _TIMEOUT
            while not ready.exists():
                if process.popen.poll() is not None or time.monotonic() > deadline:
                    raise process.error("shardstream did not start")
                time.sleep(0.005)
            return Node(process, ready.read_bytes(), own)
        except BaseException:
            process.stop()
            raise


class Node:
    """A running node, from start(). A `with` block stops it."""

    endpoint: str
    """The URL for Kinesis, and for the DynamoDB and CloudWatch calls of a KCL."""
    certificate: str | None
    """With --tls, the file that clients must trust."""
    pid: int

    def __init__(self, process: _Process, ready: bytes, own: Collection[str]) -> None:
        fields = json.loads(ready)
        self._process = process
        self._own = own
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
        """Remove all streams, queues, channels, tables and faults. The streams of --stream come back empty."""
        self._call("POST", "reset", {})

    def fault(
        self, kind: Literal["throttle", "internal-error", "expired-iterator"], stream: str, rate: float = 1.0
    ) -> None:
        """Fail a share of a stream's puts and gets, until clear_faults() or reset()."""
        self._call("POST", "faults", {"kind": kind, "stream": stream, "rate": rate, "durationMs": 0})

    def clear_faults(self) -> None:
        """End all faults."""
        self._call("DELETE", "faults", None)

    def stop(self) -> None:
        """Stop the node and remove its data. A second call does nothing."""
        self._process.stop()

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _call(self, method: str, path: str, body: object) -> None:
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


class _Process:
    """The process of a node, and its output."""

    def __init__(self, flags: list[str], env: Mapping[str, str]) -> None:
        # A pipe would block the node when it is full, and kill the node before its cleanup when this process dies.
        self._log = tempfile.TemporaryFile()  # noqa: SIM115
        self.popen = subprocess.Popen(
            [binary(), "dev", *flags],
            stdin=subprocess.DEVNULL,
            stdout=self._log,
            stderr=self._log,
            env={**_environment.ACCOUNT, "TMPDIR": tempfile.gettempdir(), **env},
            start_new_session=True,  # A signal to our process group must leave the node time to remove its data.
        )

    def error(self, what: str) -> Error:
        if self._log.closed:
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
