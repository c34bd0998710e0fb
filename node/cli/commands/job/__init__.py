"""``job``: has agents plan, do, test and review larger work."""
