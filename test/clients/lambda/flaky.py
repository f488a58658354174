"""A handler that fails once in each way. test/e2e/realclients/emulator_test.go describes what it must do."""

import base64
import os
import time
from typing import Any


def is_first(fault: str) -> bool:
    try:
        os.mkdir(os.path.join(os.environ["FAULTS"], fault))
    except FileExistsError:
        return False
    return True


if is_first("start"):
    raise ImportError("the first start fails")


def handler(event: dict[str, Any], _context: object) -> None:
    for record in event["Records"]:
        data = base64.b64decode(record["kinesis"]["data"]).decode()
        if data == "always-error" or (data == "error" and is_first(data)):
            raise ValueError(data)
        if data == "always-crash" or (data == "crash" and is_first(data)):
            os._exit(1)
        if data == "timeout" and is_first(data):
            time.sleep(3600)
        print(f"handled {data}\n", end="", flush=True)
