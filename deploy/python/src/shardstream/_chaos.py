"""Runs `shardstream fault chaos` beside a test."""

import json
import subprocess
import tempfile
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from ._error import Error

_GRACE = 120.0  # seconds by which a run may exceed its schedule


class Chaos:
    """A run of `shardstream fault chaos`, from Node.chaos(). A `with` block waits for its end."""

    calls: Counter[str]
    """After the `with` block: how many calls each kind of fault has affected, and the splits and merges."""

    def __init__(self, program: Path, stream: str, seed: int, seconds: float, env: Mapping[str, str]) -> None:
        self.calls = Counter()
        self._timeout = seconds + _GRACE
        # Unlike pipes, files need no reader meanwhile.
        self._report = tempfile.TemporaryFile("w+")  # noqa: SIM115
        self._steps = tempfile.TemporaryFile("w+")  # noqa: SIM115
        schedule = [f"--seed={seed}", f"--for={round(seconds * 1000)}ms"]
        self._popen = subprocess.Popen(
            [program, "fault", "chaos", "--json", "--exit-with-parent", *schedule, "--", stream],
            stdin=subprocess.DEVNULL,
            stdout=self._report,
            stderr=self._steps,
            env=env,
        )

    @property
    def running(self) -> bool:
        """Whether the schedule is still playing."""
        return self._popen.poll() is None

    def stop(self) -> None:
        """End the run early, and return when its faults have ended."""
        self._popen.terminate()  # The command ends its faults first.
        self._popen.wait()

    def __enter__(self) -> Chaos:
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        with self._report, self._steps:
            try:
                if failure is None:
                    self._popen.wait(self._timeout)
            finally:
                self.stop()
                self._steps.seek(0)
                steps = self._steps.read()
                print(steps, end="")  # pytest shows it if the test fails.
            if failure is not None:
                return
            if self._popen.returncode != 0:
                raise Error(f"shardstream fault chaos has failed:\n{steps}")
            self._report.seek(0)
            self.calls.update(json.load(self._report)["calls"])
