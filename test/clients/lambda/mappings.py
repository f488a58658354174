"""Takes three mappings through their life with boto3. The server has the stream orders, and the functions a, b and c."""

import datetime
import os
from collections.abc import Callable
from typing import Any

import boto3

endpoint = os.environ["ENDPOINT"]
client = boto3.client("lambda", endpoint_url=endpoint)
errors = client.exceptions
stream = boto3.client("kinesis", endpoint_url=endpoint).describe_stream_summary(StreamName="orders")["StreamDescriptionSummary"]["StreamARN"]


def refuses(error: type[Exception], text: str, call: Callable[..., Any], **request: Any) -> None:
    try:
        call(**request)
    except error as e:
        assert text in str(e), e
    else:
        raise AssertionError(f"no {error.__name__} for {request}")


def listed(**request: Any) -> list[list[str]]:
    pages = client.get_paginator("list_event_source_mappings").paginate(**request, PaginationConfig={"PageSize": 2})
    return [[mapping["UUID"] for mapping in page["EventSourceMappings"]] for page in pages]


create = client.create_event_source_mapping
start = datetime.datetime(2026, 1, 31, 12, tzinfo=datetime.timezone.utc)
a = create(EventSourceArn=stream, FunctionName="a", StartingPosition="LATEST", Tags={"team": "shop"})
b = create(EventSourceArn=stream, FunctionName="b:live", StartingPosition="TRIM_HORIZON", Enabled=False)
c = create(EventSourceArn=stream, FunctionName="c", StartingPosition="AT_TIMESTAMP", StartingPositionTimestamp=start)
assert (a["BatchSize"], a["MaximumRetryAttempts"], a["LastProcessingResult"]) == (100, -1, "No records processed"), a
assert b["FunctionArn"].endswith(":function:b:live"), b
assert c["StartingPositionTimestamp"] == start, c
refuses(errors.ResourceConflictException, a["UUID"], create, EventSourceArn=stream, FunctionName="a", StartingPosition="LATEST")
refuses(errors.InvalidParameterValueException, "Function does not exist", create, EventSourceArn=stream, FunctionName="d", StartingPosition="LATEST")

pages = listed(EventSourceArn=stream)
assert [len(page) for page in pages] == [2, 1] and set(sum(pages, [])) == {m["UUID"] for m in (a, b, c)}, pages
assert listed(FunctionName=c["FunctionArn"]) == [[c["UUID"]]]

filters = {"Filters": [{"Pattern": '{"data": {"total": [{"numeric": [">", 5]}]}}'}]}
client.update_event_source_mapping(UUID=a["UUID"], BatchSize=7, FilterCriteria=filters, Enabled=False)
got = client.get_event_source_mapping(UUID=a["UUID"])
assert (got["BatchSize"], got["FilterCriteria"], got["State"]) == (7, filters, "Disabled"), got

arn = a["EventSourceMappingArn"]
client.tag_resource(Resource=arn, Tags={"new": "y", "old": "x"})
client.untag_resource(Resource=arn, TagKeys=["team", "old"])
assert client.list_tags(Resource=arn)["Tags"] == {"new": "y"}

for mapping in a, b, c:
    assert client.delete_event_source_mapping(UUID=mapping["UUID"])["State"] == "Deleting"
while listed() != [[]]:
    pass
refuses(errors.ResourceNotFoundException, "does not exist", client.get_event_source_mapping, UUID=a["UUID"])
