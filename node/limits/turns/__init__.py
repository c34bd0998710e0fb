"""Ends the turn of a paused session whose hook cannot, through the agent's own server. Start with ``service``."""
