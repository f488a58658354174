"""Keeps the clicks of each page and minute in the table `clicks`. Its mapping needs a tumbling window."""

import base64
import contextlib
import json
from typing import Any

import boto3

dynamodb = boto3.client("dynamodb")
with contextlib.suppress(dynamodb.exceptions.ResourceInUseException):
    dynamodb.create_table(
        TableName="clicks",
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "minute", "KeyType": "HASH"}, {"AttributeName": "part", "KeyType": "RANGE"}],
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("minute", "part")],
    )
dynamodb.get_waiter("table_exists").wait(TableName="clicks", WaiterConfig={"Delay": 1})


def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    state = event["state"]  # what the previous call of this shard and minute has returned
    changed = set()
    for record in event["Records"]:
        page = json.loads(base64.b64decode(record["kinesis"]["data"]))["page"]
        # After a reshard, a minute continues with an empty state. The first sequence number gives that part its own row.
        state.setdefault(page, {"part": record["kinesis"]["sequenceNumber"], "clicks": 0})["clicks"] += 1
        changed.add(page)
    for page in changed:
        # A batch can come twice. So write the total, and do not add to the row.
        dynamodb.put_item(
            TableName="clicks",
            Item={
                "minute": {"S": event["window"]["start"]},
                "part": {"S": state[page]["part"]},
                "page": {"S": page},
                "clicks": {"N": str(state[page]["clicks"])},
            },
        )
    return {"state": state}
