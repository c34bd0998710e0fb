"""Learning from this machine's sessions and tasks."""
