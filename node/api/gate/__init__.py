"""Handlers of ``gate`` and ``stats``."""
