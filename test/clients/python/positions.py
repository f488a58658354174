"""Consumes a stream with boto3, and keeps its sequence numbers in a file. It reads parents before their children.

ENDPOINT is the server's address, STREAM the stream's name, and POSITIONS the file: a JSON object with a sequence number
or SHARD_END for each shard. The program prints the events of ../java/kcl/src/main/java/Worker.java, and exits when its
standard input is closed. If SHARDS has comma-separated shard IDs, the program reads only those, and never lists the shards.
"""

import json
import os
import pathlib
import select
import sys

import boto3

kinesis = boto3.client("kinesis", endpoint_url=os.environ["ENDPOINT"])
STREAM, FILE, END = os.environ["STREAM"], pathlib.Path(os.environ["POSITIONS"]), "SHARD_END"
positions = json.loads(FILE.read_text()) if FILE.exists() else {}


def save(shard, position):
    positions[shard] = position
    new = FILE.with_suffix(".new")
    new.write_text(json.dumps(positions))
    new.replace(FILE)


def read_page(shard):
    """Gets a new iterator for each page, so that the server must find every saved number."""
    start = {"ShardIteratorType": "TRIM_HORIZON"}
    if shard in positions:
        start = {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "StartingSequenceNumber": positions[shard]}
    iterator = kinesis.get_shard_iterator(StreamName=STREAM, ShardId=shard, **start)["ShardIterator"]
    page = kinesis.get_records(ShardIterator=iterator)
    for r in page["Records"]:
        print("record", shard, r["SequenceNumber"], 0, r["PartitionKey"], r["Data"].decode(), flush=True)
    if not page.get("NextShardIterator"):
        save(shard, END)
        print("ended", shard, flush=True)
    elif page["Records"]:
        save(shard, page["Records"][-1]["SequenceNumber"])


def list_shards():
    if "SHARDS" in os.environ:
        return [{"ShardId": shard} for shard in os.environ["SHARDS"].split(",")]
    return kinesis.list_shards(StreamName=STREAM)["Shards"]


while not select.select([sys.stdin], [], [], 0.25)[0]:
    for s in list_shards():
        parents = [s[name] for name in ("ParentShardId", "AdjacentParentShardId") if name in s]
        if positions.get(s["ShardId"]) != END and all(positions.get(p) == END for p in parents):
            read_page(s["ShardId"])
