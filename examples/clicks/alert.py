"""Puts an alert into the stream `alerts` for each click. Its mapping's filter passes only failed clicks."""

import base64
import json
from typing import Any

import boto3

kinesis = boto3.client("kinesis")


def handler(event: dict[str, Any], context: object) -> None:
    for record in event["Records"]:
        click = json.loads(base64.b64decode(record["kinesis"]["data"]))
        # A batch can come twice. Readers recognize a repeated alert by its id.
        alert = {"text": f"{click['page']} answered {click['status']}", "id": record["eventID"]}
        kinesis.put_record(StreamName="alerts", PartitionKey=record["eventID"], Data=json.dumps(alert))
