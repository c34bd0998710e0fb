"""``machine``: lists, adds, trusts, updates and removes machines."""
