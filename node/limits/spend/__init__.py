"""Counting of what agents use, on this machine and over the fleet."""
