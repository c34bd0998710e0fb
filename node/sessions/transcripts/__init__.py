"""Incremental reading of the agents' transcripts into ``sessions.db``."""
