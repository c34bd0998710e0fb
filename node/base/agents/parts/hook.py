"""Interface of an agent's part ``hook``."""


class HookPart:
    """Translates the agent's events and tool calls, and the replies to them."""
