"""Ways to a session on any of the owner's machines: its place, its ports, and files for it."""
