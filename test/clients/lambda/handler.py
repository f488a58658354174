"""A handler with Powertools' batch processor. test/e2e/realclients/lambda_test.go describes what it must do."""

import os
from typing import Any

from aws_lambda_powertools import Logger
from aws_lambda_powertools.utilities.batch import BatchProcessor, EventType, process_partial_response
from aws_lambda_powertools.utilities.batch.types import PartialItemFailureResponse
from aws_lambda_powertools.utilities.data_classes.kinesis_stream_event import KinesisStreamRecord
from aws_lambda_powertools.utilities.typing import LambdaContext

logger = Logger()
processor = BatchProcessor(event_type=EventType.KinesisDataStreams)


def handle_record(record: KinesisStreamRecord) -> None:
    data = record.kinesis.data_as_bytes()
    if data == b"poison":
        raise ValueError("poison")
    if data == b"crash" and not os.path.exists(os.environ["CRASHED"]):
        os.mkdir(os.environ["CRASHED"])
        os._exit(1)
    print(f"handled {record.kinesis.partition_key} {data.hex()}")


@logger.inject_lambda_context
def handler(event: dict[str, Any], context: LambdaContext) -> PartialItemFailureResponse:
    assert context.get_remaining_time_in_millis() > 0
    return process_partial_response(event=event, record_handler=handle_record, processor=processor, context=context)
