"""Gives the suite an empty Kinesis: the fixture `shardstream`, or with --moto the server of moto."""

import http.client
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from shardstream import _environment


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--moto", metavar="PYTHON", help="Run the suite with moto's server, which this interpreter has.")


@pytest.fixture(scope="session")
def moto(pytestconfig: pytest.Config) -> Iterator[str]:
    """The address of moto's server."""
    command = [pytestconfig.getoption("moto"), "-m", "moto.server", "--host=127.0.0.1", "--port=0"]
    env = {**os.environ, **_environment.ACCOUNT}
    with tempfile.NamedTemporaryFile() as log, subprocess.Popen(command, stdout=log, stderr=log, env=env) as server:
        try:
            deadline = time.monotonic() + 60
            while not (found := re.search(r"http://(127\.0\.0\.1:\d+)\s", output := Path(log.name).read_text())):
                assert server.poll() is None, output
                assert time.monotonic() < deadline, output
                time.sleep(0.005)
            with _environment.applied(_environment.for_clients(found[0].strip(), "", None, own=())):
                yield found[1]
        finally:
            server.terminate()


@pytest.fixture
def empty_kinesis(request: pytest.FixtureRequest) -> None:
    if not request.config.getoption("moto"):
        request.getfixturevalue("shardstream")
        return
    with closing(http.client.HTTPConnection(request.getfixturevalue("moto"), timeout=60)) as connection:
        connection.request("POST", "/moto-api/reset")
        assert connection.getresponse().status == 200
