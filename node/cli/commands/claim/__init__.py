"""``claim``: reserves files against other agents."""
