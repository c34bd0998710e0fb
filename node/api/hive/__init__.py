"""Handlers of ``hive``."""
