"""The state of a job, and the events and actions of its engine."""
