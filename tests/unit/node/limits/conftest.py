"""Fixtures of these tests."""

from tests.support.fakes.desks import desk  # noqa: F401
