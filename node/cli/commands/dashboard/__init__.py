"""``dashboard``: opens the fleet in a browser or on a phone."""
