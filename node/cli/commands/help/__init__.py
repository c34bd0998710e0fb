"""Help: ``commands.toml`` has the tree of commands with their texts, and the manual is in ``docs``."""
