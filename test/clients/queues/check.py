"""Calls the twelve operations of queues with boto3. ENDPOINT is the server's address; its stream "jobs" is empty."""

import os
from datetime import datetime, timedelta, timezone

import boto3

kinesis = boto3.client("kinesis", endpoint_url=os.environ["ENDPOINT"])
DATA = bytes(range(256))
stream = kinesis.describe_stream_summary(StreamName="jobs")["StreamDescriptionSummary"]["StreamARN"]
arn = kinesis.create_queue(QueueName="q", StreamConfigurationList=[{"StreamARN": stream}])["QueueDescription"]["QueueARN"]


def receive(operation, count):
    (record,) = operation(QueueARN=arn, WaitTimeSeconds=20)["QueueRecords"]
    assert (record["Data"], record["PartitionKey"], record["ReceiveCount"]) == (DATA, "k", count), record
    for time in record["ApproximateArrivalTimestamp"], record["FirstReceiveTimestamp"]:
        assert abs(datetime.now(timezone.utc) - time) < timedelta(hours=1), record
    return record["ReceiptHandle"]


def settle(operation, handle, **more):
    answer = operation(QueueARN=arn, Entries=[{"ReceiptHandle": h, **more} for h in (handle, "bad")])
    assert answer["Successful"] == [{"ReceiptHandle": handle}], answer
    assert [f["ErrorCode"] for f in answer["Failed"]] == ["InvalidArgumentException"], answer


def make_dead_letter():
    kinesis.put_record(StreamName="jobs", PartitionKey="k", Data=DATA)
    settle(kinesis.update_queue_records_visibility, receive(kinesis.receive_queue_records, 1), VisibilityTimeoutSeconds=0)
    assert kinesis.receive_queue_records(QueueARN=arn, WaitTimeSeconds=1)["QueueRecords"] == []
    return receive(kinesis.receive_dead_letter_queue_records, 2)


attributes = {"VisibilityTimeoutSeconds": 600, "DeadLetterConfiguration": {"TargetType": "BUILT_IN", "MaxReceiveCount": 1}}
kinesis.update_queue(QueueARN=arn, QueueAttributes=attributes)
assert kinesis.describe_queue(QueueARN=arn)["QueueDescription"]["QueueAttributes"] == attributes
assert list(kinesis.get_paginator("list_queues").paginate().search("QueueSummaries[].QueueARN")) == [arn]

settle(kinesis.update_dead_letter_queue_records_visibility, make_dead_letter(), VisibilityTimeoutSeconds=0)
settle(kinesis.restore_dead_letter_queue_records, receive(kinesis.receive_dead_letter_queue_records, 3))
settle(kinesis.acknowledge_queue_records, receive(kinesis.receive_queue_records, 1))
settle(kinesis.acknowledge_dead_letter_queue_records, make_dead_letter())

kinesis.delete_queue(QueueARN=arn)
try:
    kinesis.receive_queue_records(QueueARN=arn)
    raise AssertionError("the deleted queue answers")
except kinesis.exceptions.ResourceNotFoundException:
    pass
