"""``mail``: messages and roles between agents."""
