"""Codex's files."""
