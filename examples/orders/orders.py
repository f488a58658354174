"""A producer and a consumer of orders. Both survive errors and reshards, and deliver each order at least once."""

import json
import time
import uuid
from collections.abc import Callable

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

PAUSE = 0.05  # seconds between two calls


def _client():
    # The loops below retry, so the SDK need not back off for seconds first.
    return boto3.client("kinesis", config=Config(retries={"total_max_attempts": 1}))


def _is_temporary(error: ClientError) -> bool:
    is_throttle = error.response["Error"]["Code"] == "ProvisionedThroughputExceededException"
    return is_throttle or error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500


class Producer:
    def __init__(self, stream: str) -> None:
        self.kinesis, self.stream = _client(), stream

    def send_while(self, condition: Callable[[], bool]) -> int:
        """Send new orders, and return their number."""
        sent = 0
        while condition():
            ids = [str(uuid.uuid4()) for _ in range(5)]
            self.send([{"PartitionKey": key, "Data": json.dumps({"id": key})} for key in ids])
            sent += len(ids)
        return sent

    def send(self, records: list[dict[str, str]]) -> None:
        """Return when Kinesis has acknowledged every record."""
        while records:
            try:
                results = self.kinesis.put_records(StreamName=self.stream, Records=records)["Records"]
                records = [record for record, result in zip(records, results, strict=True) if "ErrorCode" in result]
            except ClientError as error:
                if not _is_temporary(error):
                    raise
            time.sleep(PAUSE)


class Consumer:
    """Passes each order to handle. A count needs no order, so it reads a shard's children without waiting for it."""

    def __init__(self, stream: str, handle: Callable[[dict[str, str]], None]) -> None:
        self.kinesis, self.stream, self.handle = _client(), stream, handle
        self.checkpoints: dict[str, str] = {}  # the last sequence number, by shard
        self.iterators: dict[str, str] = {}
        self.ended: set[str] = set()

    def poll(self) -> bool:
        """Read each shard once, and report whether all are read to their end."""
        time.sleep(PAUSE)
        shards = {shard["ShardId"] for shard in self.kinesis.list_shards(StreamName=self.stream)["Shards"]}
        caught_up = [self.poll_shard(shard) for shard in sorted(shards - self.ended)]
        return all(caught_up)

    def poll_shard(self, shard: str) -> bool:
        try:
            page = self.kinesis.get_records(ShardIterator=self.iterators.pop(shard, None) or self.new_iterator(shard))
        except ClientError as error:  # The next poll gets a new iterator.
            if error.response["Error"]["Code"] != "ExpiredIteratorException" and not _is_temporary(error):
                raise
            return False
        for record in page["Records"]:
            self.handle(json.loads(record["Data"]))
            self.checkpoints[shard] = record["SequenceNumber"]
        if iterator := page.get("NextShardIterator"):
            self.iterators[shard] = iterator
        else:
            self.ended.add(shard)
        return page["MillisBehindLatest"] == 0

    def new_iterator(self, shard: str) -> str:
        start = {"ShardIteratorType": "TRIM_HORIZON"}
        if shard in self.checkpoints:
            start = {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "StartingSequenceNumber": self.checkpoints[shard]}
        return self.kinesis.get_shard_iterator(StreamName=self.stream, ShardId=shard, **start)["ShardIterator"]
