"""Fixtures of the tests of jobs."""

from tests.support.fakes.job_home import home

__all__ = ["home"]
