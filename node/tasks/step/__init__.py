"""Additions to a task that is a step of a job: files and letters, budgets, and the sandbox for reading."""
