"""``session record``: sessions as animations, and as documents for ``session export``."""
