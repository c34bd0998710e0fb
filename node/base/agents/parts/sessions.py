"""Interface of an agent's part ``sessions``."""


class SessionsPart:
    """Finds and reads the agent's sessions."""
