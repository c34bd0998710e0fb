"""Fixtures of these tests."""

from tests.fakes.desks import desk  # noqa: F401
