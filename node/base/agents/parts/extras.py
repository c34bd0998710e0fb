"""Interface of an agent's part ``extras``."""


class ExtrasPart:
    """Reads the agent's quota, notes and skills."""
