"""The subcommands of ``gate``, and ``stats``."""
