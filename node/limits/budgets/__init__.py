"""Limit lines, the acts of ``when`` lines, and the pauses of sessions."""
