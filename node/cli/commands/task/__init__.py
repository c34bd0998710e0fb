"""The command ``task``."""
