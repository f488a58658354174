"""Two ways to count orders."""


class NaiveCounter:
    """Counts records. That is right until a producer retries a put that Kinesis has stored."""

    def __init__(self) -> None:
        self.count = 0

    def add(self, order: dict[str, str]) -> None:
        self.count += 1


class CorrectCounter:
    """Counts order ids. A sequence number would not do, because a duplicate has its own."""

    def __init__(self) -> None:
        self.ids: set[str] = set()

    def add(self, order: dict[str, str]) -> None:
        self.ids.add(order["id"])

    @property
    def count(self) -> int:
        return len(self.ids)
