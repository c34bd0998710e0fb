"""Runs the agents and commands of a job as tasks."""
