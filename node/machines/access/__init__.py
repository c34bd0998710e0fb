"""Grants for outsiders, and the upkeep of the index that they ask."""
