"""Additions to a task that is a step of a job: input files and reports, budgets, and the sandbox for reading."""
