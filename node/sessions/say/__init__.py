"""Messages from a user to running agent sessions on any of their machines."""
