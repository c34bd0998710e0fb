"""The subcommands of ``hive``."""
