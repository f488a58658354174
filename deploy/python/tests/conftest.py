import socket
from collections.abc import Iterator

import pytest

pytest_plugins = ["pytester"]


@pytest.fixture
def users_settings(monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Sets the variables of a developer who works with AWS. They lead to the returned URL, where nobody answers."""
    with socket.socket() as decoy:
        decoy.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{decoy.getsockname()[1]}"
        config = tmp_path_factory.mktemp("aws") / "config"
        config.write_text(f"[profile work]\nendpoint_url = {url}\nuse_fips_endpoint = true\n")
        for name, value in {
            "AWS_CONFIG_FILE": str(config),
            "AWS_PROFILE": "work",
            "AWS_REGION": "eu-west-1",
            "AWS_DEFAULT_REGION": "eu-west-1",
            "AWS_ACCESS_KEY_ID": "theirs",
            "AWS_SECRET_ACCESS_KEY": "theirs",
            "AWS_SESSION_TOKEN": "theirs",
            "AWS_ENDPOINT_URL_KINESIS": url,
            "AWS_ENDPOINT_URL_DYNAMODB": url,
            "AWS_MAX_ATTEMPTS": "1",
            "SHARDSTREAM_ACCOUNT_ID": "theirs",
            "SHARDSTREAM_ENDPOINT": url,
            "http_proxy": url,
            "https_proxy": url,
            "no_proxy": "internal",
        }.items():
            monkeypatch.setenv(name, value)
        yield url
