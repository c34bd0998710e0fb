"""Sessions whose turn was cut short: by a failing model service, a login, a limit, or the agent's death."""
