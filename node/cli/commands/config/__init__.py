"""``config``: reads and changes settings."""
