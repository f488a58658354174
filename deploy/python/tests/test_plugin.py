"""Runs pytest with the installed plugin, on the suites that users write."""

import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

PAGE = Path(__file__).parents[3] / "docs" / "develop" / "testing.md"


@pytest.fixture
def temporary(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """The empty TMPDIR of child processes."""
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    return tmp_path


def test_example_of_the_docs_passes_with_xdist(pytester: pytest.Pytester, temporary: Path) -> None:
    example = re.findall(r"(?s)```python\n(.*?)```", PAGE.read_text())[0]
    pytester.makepyfile(test_a=example, test_b=example, test_c=example)
    pytester.runpytest_subprocess("-n2").assert_outcomes(passed=3)
    assert not list(temporary.iterdir())


def test_other_tests_keep_their_environment_and_session(pytester: pytest.Pytester, users_settings: str) -> None:
    pytester.makeini("[pytest]\nshardstream_flags = --stream 'orders:2'")
    pytester.makepyfile(f"""
        import os, boto3, pytest

        ENV = dict(os.environ)

        @pytest.mark.parametrize("ours", [False, True, False, True])
        def test(request, ours):
            if ours:
                request.getfixturevalue("shardstream")
                assert len(boto3.client("kinesis").list_shards(StreamName="orders")["Shards"]) == 2
            else:
                assert {{**os.environ, "PYTEST_CURRENT_TEST": ""}} == {{**ENV, "PYTEST_CURRENT_TEST": ""}}
                assert boto3.client("kinesis").meta.endpoint_url == "{users_settings}"
            assert boto3.DEFAULT_SESSION.get_credentials().access_key == ("test" if ours else "theirs")
    """)
    pytester.runpytest().assert_outcomes(passed=4)


@pytest.mark.usefixtures("users_settings")
def test_early_node_serves_clients_that_conftest_creates(pytester: pytest.Pytester) -> None:
    pytester.makeini("[pytest]\nshardstream_early = true")
    pytester.makepyfile(app="import boto3; kinesis = boto3.Session().client('kinesis')")
    pytester.makeconftest("import app")
    pytester.makepyfile("""
        from app import kinesis

        def test(shardstream):
            assert kinesis.meta.endpoint_url == shardstream.endpoint
            assert kinesis.list_streams()["StreamNames"] == []
    """)
    pytester.runpytest().assert_outcomes(passed=1)
    assert os.environ["AWS_PROFILE"] == "work"


@pytest.mark.usefixtures("users_settings")
def test_client_from_before_the_fixture_reaches_no_remote_stream(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The user's proxy, where nobody answers, would get the call.
    monkeypatch.setenv("AWS_ENDPOINT_URL_KINESIS", "http://kinesis.production.invalid")
    monkeypatch.setenv("AWS_USE_FIPS_ENDPOINT", "false")
    pytester.makepyfile("""
        import boto3, botocore, pytest
        from shardstream import Error

        kinesis = boto3.Session().client("kinesis")

        def test_with(shardstream):
            with pytest.raises(Error, match="kinesis.production.invalid.*shardstream_early"):
                kinesis.list_streams()
            assert boto3.client("kinesis").list_streams()["StreamNames"] == []

        def test_without():
            with pytest.raises(botocore.exceptions.ProxyConnectionError):
                kinesis.list_streams()
    """)
    pytester.runpytest().assert_outcomes(passed=2)


def test_only_tests_with_the_fixture_start_a_node(pytester: pytest.Pytester) -> None:
    pytester.makeini("[pytest]\nshardstream_flags = --no-such-flag")
    pytester.makepyfile("def test_without(): pass\ndef test_with(shardstream): pass")
    result = pytester.runpytest()
    result.assert_outcomes(passed=1, errors=1)
    result.stdout.fnmatch_lines(["*unknown flag --no-such-flag*"])


def test_kill_9_of_pytest_and_its_group_leaves_nothing(pytester: pytest.Pytester, temporary: Path) -> None:
    pytester.makepyfile("""
        import os, signal

        def test(shardstream):
            assert os.listdir(os.environ["TMPDIR"])
            os.killpg(os.getpid(), signal.SIGKILL)
    """)
    assert subprocess.run([sys.executable, "-m", "pytest"], start_new_session=True).returncode == -signal.SIGKILL
    # The node removes its data as the last step before it exits.
    deadline = time.monotonic() + 300
    while left := list(temporary.iterdir()):
        assert time.monotonic() < deadline, left
        time.sleep(0.01)
