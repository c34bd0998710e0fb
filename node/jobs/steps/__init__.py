"""Decisions about steps: schedule, checks, retries and the merge queue."""
