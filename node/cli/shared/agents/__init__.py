"""The state of the agents' hooks and logins on this machine."""
