"""Inviting, joining, pairing, promoting and expelling machines, and their keys."""
