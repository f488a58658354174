"""The variables that lead AWS's SDKs to a node. deploy/npm/src/environment.ts has the same rules."""

import os
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from urllib.parse import urlsplit

# A made-up account, which hides the user's files and the machine's role.
ACCOUNT = {
    "AWS_ACCESS_KEY_ID": "test",
    "AWS_SECRET_ACCESS_KEY": "test",
    "AWS_REGION": "us-east-1",
    "AWS_DEFAULT_REGION": "us-east-1",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "AWS_EC2_METADATA_DISABLED": "true",
}

# These variables choose another endpoint or other credentials. Others, such as AWS_MAX_ATTEMPTS, stay.
_REMOVED = re.compile(
    r"SHARDSTREAM_|AWS_(ENDPOINT_URL|(DEFAULT_)?PROFILE$|(SESSION|SECURITY|BEARER)_TOKEN|CREDENTIAL_|ROLE_(ARN|SESSION)"
    r"|WEB_IDENTITY_|CONTAINER_|USE_(FIPS|DUALSTACK)_)"
)

# The node serves a part of these services too.
_SIDE_SERVICES = ("cloudwatch", "dynamodb", "lambda", "sts")

# The URL of this machine, or of a container by its name. Any other host could be AWS, also a private address.
LOCAL_URL = re.compile(
    r"https?://(127(\.\d+){3}|0\.0\.0\.0|\[::1\]|[a-z][\w-]*|([\w-]+\.)*localhost(\.localstack\.cloud)?"
    r"|host\.docker\.internal)(:\d+)?(/|$)",
    re.ASCII | re.IGNORECASE,
)


def own_services(mocked: Collection[str]) -> set[str]:
    """Return the services whose calls go to the node even if the user has a mock of them."""
    if not set(mocked) <= set(_SIDE_SERVICES):
        raise ValueError(f"mocked is {mocked!r}: want a list with some of {', '.join(_SIDE_SERVICES)}")
    return {"kinesis", *_SIDE_SERVICES} - set(mocked)


def for_clients(endpoint: str, operator: str, certificate: str | None, own: Collection[str]) -> dict[str, str]:
    """Return a copy of os.environ that leads to the node, and to the user's mocks of services that are not in own."""
    mocks = {
        name: url
        for name, url in os.environ.items()
        if (service := re.match("AWS_ENDPOINT_URL_(.+)", name))
        and service[1].lower() not in own
        and LOCAL_URL.match(url)
    }
    env = {name: value for name, value in os.environ.items() if name in mocks or not _REMOVED.match(name)}
    direct = env.get("no_proxy") or env.get("NO_PROXY")
    if direct != "*":
        hosts = dict.fromkeys(urlsplit(url).hostname for url in [endpoint, *mocks.values()])
        direct = ",".join(filter(None, [direct, *hosts]))
    env.update(
        ACCOUNT,
        AWS_ENDPOINT_URL=endpoint,
        AWS_ENDPOINT_URL_KINESIS=endpoint,
        AWS_IGNORE_CONFIGURED_ENDPOINT_URLS="false",
        SHARDSTREAM_BROKER=operator,
        NO_PROXY=direct,
        no_proxy=direct,
    )
    if certificate:
        env.update(AWS_CA_BUNDLE=certificate, NODE_EXTRA_CA_CERTS=certificate)
    return env


@contextmanager
def applied(env: Mapping[str, str]) -> Iterator[None]:
    """Make env the environment. Afterwards, restore only the variables that this changed."""
    before = {name: os.environ.get(name) for name in {*os.environ, *env} if os.environ.get(name) != env.get(name)}
    _assign({name: env.get(name) for name in before})
    try:
        yield
    finally:
        _assign(before)


def _assign(values: Mapping[str, str | None]) -> None:
    for name, value in values.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
