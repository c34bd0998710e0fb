"""Notices about sessions, sent by the ``when`` lines of the setting ``rules``."""
