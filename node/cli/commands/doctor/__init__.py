"""``doctor``: finds what is wrong, and says how to fix it."""
