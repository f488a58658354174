"""Checks that boto3 shows cause and cure if it calls a service that is not served, in each of AWS's protocols.

ENDPOINT is the server's address.
"""

import os

import boto3
from botocore.exceptions import ClientError


def refusal(service, operation, **members):
    try:
        getattr(boto3.client(service, endpoint_url=os.environ["ENDPOINT"]), operation)(**members)
    except ClientError as e:
        assert e.response["ResponseMetadata"]["RetryAttempts"] == 0, e.response
        return e.response["Error"]
    raise AssertionError(f"{service} is served")


for service, operation, members in [
    ("s3", "list_buckets", {}),
    ("s3", "put_object", {"Bucket": "bucket", "Key": "key", "Body": bytes(8 << 20)}),
    ("s3", "create_multipart_upload", {"Bucket": "bucket", "Key": "key"}),
    ("route53", "list_hosted_zones", {}),  # its paths look like Lambda's
    ("sns", "list_topics", {}),
    ("sqs", "list_queues", {}),
    ("firehose", "list_delivery_streams", {}),
    ("dynamodbstreams", "list_streams", {}),
    ("scheduler", "list_schedules", {}),
]:
    error = refusal(service, operation, **members)
    assert error["Code"] == "UnknownOperationException", (service, error)
    assert f"but not {service}." in error["Message"] and "AWS_ENDPOINT_URL_KINESIS" in error["Message"], error
assert refusal("s3", "head_object", Bucket="bucket", Key="key")["Message"] == "Not Implemented"
print(f"boto3 {boto3.__version__}: shows the errors for other services")
