"""The package's exception."""


class Error(Exception):
    """The node did not start, has ended, or refused a call."""
