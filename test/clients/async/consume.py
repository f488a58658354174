"""Reads the stream STREAM from the server at ENDPOINT with async-kinesis.

The library hands an application only the data of a record, so each record is a line "value DATA" on standard output.
The program exits when its standard input is closed. If DEFAULTS is set, the library keeps its default settings, and
stores its checkpoints in the table APPLICATION at DYNAMODB.
"""

import asyncio
import os
import sys

from kinesis import Consumer, StringProcessor


def settings() -> dict[str, object]:
    if "DEFAULTS" not in os.environ:
        return {"use_list_shards": True, "sleep_time_no_records": 0.2}
    from kinesis.dynamodb import DynamoDBCheckPointer  # only async-dynamodb has its requirements

    name = os.environ["APPLICATION"]
    return {"checkpointer": DynamoDBCheckPointer(name, table_name=name, endpoint_url=os.environ["DYNAMODB"])}


async def consume():
    async with Consumer(
        stream_name=os.environ["STREAM"],
        endpoint_url=os.environ["ENDPOINT"],
        region_name="us-east-1",
        processor=StringProcessor(),
        **settings(),
    ) as consumer:
        while True:  # the inner loop ends whenever no records come for a while
            async for data in consumer:
                print("value", data, flush=True)


async def main():
    consumer = asyncio.create_task(consume())
    end = asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)
    done, _ = await asyncio.wait([consumer, end], return_when=asyncio.FIRST_COMPLETED)
    if consumer in done:
        consumer.result()  # raises the consumer's exception
    os._exit(0)  # doesn't wait for the consumer's tasks


asyncio.run(main())
