"""``self``: operates this installation."""
