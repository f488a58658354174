"""The pytest fixtures. The plugin does nothing until a test or a setting asks for a node."""

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import pytest

from . import Error, Node, _environment, _moto, start

_early_nodes: dict[pytest.Config, Node] = {}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("shardstream_flags", "More flags for 'shardstream dev', such as --stream orders:4.", type="args")
    parser.addini("shardstream_cluster_flags", "More flags for 'shardstream playground'.", type="args")
    parser.addini("shardstream_mocked", "Which of cloudwatch, dynamodb, lambda and sts your mocks serve.", type="args")
    parser.addini(
        "shardstream_early",
        "Point AWS's SDKs at Shardstream for the whole run, for code that creates clients when it is imported.",
        type="bool",
        default=False,
    )


def _start(config: pytest.Config) -> Node:
    return start(*config.getini("shardstream_flags"), mocked=config.getini("shardstream_mocked"))


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    if not early_config.getini("shardstream_early"):
        return
    stack = ExitStack()
    early_config.add_cleanup(stack.close)
    try:
        node = stack.enter_context(_start(early_config))
    except (Error, ValueError) as error:
        raise pytest.UsageError(str(error)) from None
    stack.enter_context(_environment.applied(node.env))
    _early_nodes[early_config] = node
    stack.callback(_early_nodes.pop, early_config)


def pytest_sessionstart(session: pytest.Session) -> None:
    # moto imports ssl, which a conftest.py with gevent must patch first. So this half of use_env() comes later.
    if node := _early_nodes.get(session.config):
        stack = ExitStack()
        session.config.add_cleanup(stack.close)
        stack.enter_context(_moto.beside(node.endpoint, node._own))


@pytest.fixture(scope="session")
def shardstream_node(pytestconfig: pytest.Config) -> Iterator[Node]:
    """The node of this pytest process. This fixture neither resets it nor changes the environment."""
    if pytestconfig in _early_nodes:
        yield _early_nodes[pytestconfig]
        return
    try:
        node = _start(pytestconfig)
    except (Error, ValueError) as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
    with node:
        yield node


@pytest.fixture
def shardstream(shardstream_node: Node, _shardstream_boto3: _Boto3Session) -> Iterator[Node]:
    """An empty Kinesis endpoint. The AWS clients that the test creates call it."""
    shardstream_node.reset()
    with _in_use(shardstream_node, _shardstream_boto3):
        yield shardstream_node


@pytest.fixture
def shardstream_cluster(pytestconfig: pytest.Config, _shardstream_boto3: _Boto3Session) -> Iterator[Node]:
    """Like `shardstream`, but a new cluster of three nodes, which also has node faults."""
    flags, mocked = pytestconfig.getini("shardstream_cluster_flags"), pytestconfig.getini("shardstream_mocked")
    try:
        cluster = start(*flags, nodes=3, mocked=mocked)
    except (Error, ValueError) as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
    with cluster, _in_use(cluster, _shardstream_boto3):
        yield cluster


@contextmanager
def _in_use(node: Node, session: _Boto3Session) -> Iterator[None]:
    with node.use_env(), _only_local_streams():
        session.swap()
        yield
        session.swap()


@contextmanager
def _only_local_streams() -> Iterator[None]:
    """Fail botocore's calls to a remote Kinesis. A client from before the fixture has the user's endpoint and key."""
    if not (module := sys.modules.get("botocore.httpsession")):
        yield
        return
    send = module.URLLib3Session.send

    def send_if_local(self: object, request: Any) -> object:  # noqa: ANN401
        is_kinesis = "Kinesis_" in str(request.headers.get("X-Amz-Target"))
        if is_kinesis and not _environment.LOCAL_URL.match(request.url):
            raise Error(
                f"shardstream keeps this test from calling {request.url}: "
                "create the client in the test, or set shardstream_early = true in pytest's configuration"
            )
        return send(self, request)

    module.URLLib3Session.send = send_if_local
    try:
        yield
    finally:
        module.URLLib3Session.send = send


class _Boto3Session:
    """Holds the default session of boto3 that is not in use.

    A session caches credentials and profiles, so tests with and without the node must not share one. A new session
    for each test would load the API's model each time.
    """

    def __init__(self) -> None:
        self._other: object = None

    def swap(self) -> None:
        if boto3 := sys.modules.get("boto3"):
            self._other, vars(boto3)["DEFAULT_SESSION"] = boto3.DEFAULT_SESSION, self._other


@pytest.fixture(scope="session")
def _shardstream_boto3() -> _Boto3Session:
    return _Boto3Session()
