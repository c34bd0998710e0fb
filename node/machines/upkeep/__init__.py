"""Regular care of a home, and moving or deleting it."""
