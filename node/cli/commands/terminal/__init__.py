"""``terminal``: shells and agents that outlive their window."""
