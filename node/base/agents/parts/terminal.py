"""Interface of an agent's part ``terminal``."""


class TerminalPart:
    """Starts the agent in a terminal, and reads its screen."""
