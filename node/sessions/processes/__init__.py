"""The agents' running processes and terminals, and their assignment to sessions."""
