"""The suite that `make bench ONLY=fixture` times. Without a reset, the second test fails to create its stream."""

import boto3
import pytest


@pytest.mark.usefixtures("empty_kinesis")
@pytest.mark.parametrize("number", range(50))
def test_put_and_read(number: int) -> None:
    kinesis = boto3.client("kinesis")
    kinesis.create_stream(StreamName="orders", ShardCount=1)
    data = f"order {number}".encode()
    shard = kinesis.put_record(StreamName="orders", PartitionKey="a", Data=data)["ShardId"]
    start = kinesis.get_shard_iterator(StreamName="orders", ShardId=shard, ShardIteratorType="TRIM_HORIZON")
    records = kinesis.get_records(ShardIterator=start["ShardIterator"])["Records"]
    assert [record["Data"] for record in records] == [data]
