"""Interface of an agent's part ``plugin``."""


class PluginPart:
    """Gives the files that make the agent start HiveMesh's hook."""
