"""Interface of an agent's part ``task``."""


class TaskPart:
    """Runs the agent as a delegated task."""
