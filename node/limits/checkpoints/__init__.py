"""Checkpoints of sessions, which return after a compaction."""
