"""A user's tests with the fixture and moto. test_install.py runs them in a network that has only loopback."""

import io
from contextlib import AbstractContextManager

import boto3
import pytest
from botocore.exceptions import ClientError

from shardstream import Node

TABLE = {
    "TableName": "totals",
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}


def mock_aws(**core: object) -> AbstractContextManager[object]:
    import moto  # as late as a user can import it

    mock: AbstractContextManager[object] = moto.mock_aws(config={"core": core})
    return mock


def test_record_goes_from_kinesis_to_s3(shardstream: Node) -> None:
    with mock_aws():
        kinesis, s3 = boto3.client("kinesis"), boto3.client("s3")
        kinesis.create_stream(StreamName="orders", ShardCount=1)
        shard = kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"hello")["ShardId"]
        start = kinesis.get_shard_iterator(StreamName="orders", ShardId=shard, ShardIteratorType="TRIM_HORIZON")
        [record] = kinesis.get_records(ShardIterator=start["ShardIterator"])["Records"]
        s3.create_bucket(Bucket="reports")
        s3.upload_fileobj(io.BytesIO(record["Data"]), "reports", "day 1/ä")
        assert [item["Key"] for item in s3.list_objects_v2(Bucket="reports")["Contents"]] == ["day 1/ä"]
        assert s3.get_object(Bucket="reports", Key="day 1/ä")["Body"].read() == b"hello"
        boto3.client("dynamodb").create_table(**TABLE)
    assert boto3.client("kinesis").list_streams()["StreamNames"] == ["orders"]
    assert boto3.client("dynamodb").list_tables()["TableNames"] == ["totals"]


def test_other_services_and_regions(shardstream: Node) -> None:
    with mock_aws():
        sqs = boto3.client("sqs", "eu-west-1")
        queue = sqs.create_queue(QueueName="jobs")["QueueUrl"]
        assert queue.startswith("https://sqs.eu-west-1.")
        sqs.send_message(QueueUrl=queue, MessageBody="hello")
        assert sqs.receive_message(QueueUrl=queue)["Messages"][0]["Body"] == "hello"
        assert boto3.client("iam").list_users()["Users"] == []  # has no region
        assert boto3.client("logs").describe_log_groups()["logGroups"] == []  # has the ID cloudwatch-logs


def test_moto_starts_before_the_node(shardstream_node: Node) -> None:
    with mock_aws(), shardstream_node.use_env():
        assert boto3.client("s3").list_buckets()["Buckets"] == []


def test_call_that_nobody_mocks_ends_at_the_node(shardstream: Node) -> None:
    # A ClientError is an answer, and only the node can answer in this network.
    with pytest.raises(ClientError):
        boto3.client("sqs").list_queues()
    with mock_aws():
        s3 = boto3.client("s3")
        s3.create_bucket(Bucket="reports")
    with pytest.raises(ClientError):
        s3.create_bucket(Bucket="reports")
    with mock_aws(passthrough={"services": ["s3"]}), pytest.raises(ClientError):
        s3.create_bucket(Bucket="reports")


def test_settings_give_moto_dynamodb_without_the_fixture() -> None:
    with mock_aws():
        boto3.client("dynamodb").create_table(**TABLE)
    assert boto3.client("dynamodb").list_tables()["TableNames"] == []
