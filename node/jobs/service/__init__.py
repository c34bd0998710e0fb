"""Stores jobs, carries out their actions, and serves them to the owner's other machines."""
