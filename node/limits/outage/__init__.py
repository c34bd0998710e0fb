"""Sessions whose turn was cut short: by a failing model service, an expired login, or the agent's death."""
