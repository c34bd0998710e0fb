"""``say``: sends an agent a message."""
