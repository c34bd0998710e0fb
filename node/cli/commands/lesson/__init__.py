"""``lesson``: teaches agents, and copies their files between machines."""
