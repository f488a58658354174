"""Lets moto's mock_aws answer the calls of other services.

moto recognizes a call by AWS's host name, but the environment gives every client the node's address. So moto gets a
copy of the request with AWS's name. The request itself keeps the node's address: if moto is stopped, or passes the
call through, the call ends at the node and not at AWS.
"""

import copy
import re
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any
from urllib.parse import urlsplit


@contextmanager
def beside(endpoint: str, own: Collection[str]) -> Iterator[None]:
    """Offer moto the calls to endpoint, except for those of the services in own."""
    stubber = _stubber_class()
    if stubber is None:
        yield
        return
    answer = stubber.__call__
    address = urlsplit(endpoint).netloc

    def offer(self: Any, event_name: str, request: Any, **more: object) -> object:  # noqa: ANN401
        service = event_name.partition(".")[2].partition(".")[0]  # before-send.SERVICE.OPERATION
        url = urlsplit(request.url)
        # Some operations put a prefix before the host.
        if self.enabled and url.netloc.endswith(address) and service not in own:
            scope = re.search(r"/([^/]+)/[^/]+/aws4_request", str(request.headers.get("Authorization")))
            host = url.netloc.removesuffix(address) + _host_at_aws(service, scope[1] if scope else "us-east-1")
            request = copy.copy(request)
            request.url = url._replace(scheme="https", netloc=host).geturl()
        return answer(self, event_name, request, **more)

    stubber.__call__ = offer
    try:
        yield
    finally:
        stubber.__call__ = answer


def _stubber_class() -> Any:  # noqa: ANN401
    # A look into sys.modules would miss a test that imports moto in its body.
    try:
        from moto.core.botocore_stubber import BotocoreStubber
    except Exception:  # A missing or broken moto must not fail the tests that don't use it.
        return None
    return BotocoreStubber


@cache
def _host_at_aws(service: str, region: str) -> str:
    from botocore import UNSIGNED
    from botocore.config import Config
    from botocore.session import Session
    from botocore.utils import CLIENT_NAME_TO_HYPHENIZED_SERVICE_ID_OVERRIDES as SERVICES

    session = Session()
    name = next((name for name in session.get_available_services() if SERVICES.get(name, name) == service), service)
    config = Config(ignore_configured_endpoint_urls=True, signature_version=UNSIGNED)
    return str(urlsplit(session.create_client(name, region, config=config).meta.endpoint_url).netloc)
