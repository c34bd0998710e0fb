"""Pure functions that find failures, corrections and outcomes in an agent's work."""
