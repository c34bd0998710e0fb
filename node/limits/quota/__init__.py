"""Quota of the agents' logins: its measurement, its brake, and going on at its reset."""
