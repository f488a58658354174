"""Runs each counter under chaos. The naive one fails on purpose. SEEDS=20 tries 20 schedules."""

import os
from concurrent.futures import ThreadPoolExecutor

import boto3
import pytest
from counters import CorrectCounter, NaiveCounter
from orders import Consumer, Producer

pytestmark = pytest.mark.parametrize("seed", range(1, 1 + int(os.environ.get("SEEDS", "1"))))


def check_under_chaos(shardstream, counter, seed):
    boto3.client("kinesis").create_stream(StreamName="orders", ShardCount=2)
    producer, consumer = Producer("orders"), Consumer("orders", counter.add)
    with ThreadPoolExecutor() as pool, shardstream.chaos("orders", seed=seed, seconds=8) as chaos:
        sent = pool.submit(producer.send_while, lambda: chaos.running)
        while not sent.done():
            consumer.poll()
    while not consumer.poll():
        pass
    assert chaos.calls["lost-response"] > 0, "the run has caused no duplicate, so it proves nothing"
    assert counter.count == sent.result(), f"counted {counter.count} of {sent.result()} orders"


def test_naive_counter(shardstream, seed):
    check_under_chaos(shardstream, NaiveCounter(), seed)


def test_correct_counter(shardstream, seed):
    check_under_chaos(shardstream, CorrectCounter(), seed)
