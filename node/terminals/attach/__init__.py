"""Serves ``attach`` and ``type`` on the machine of a terminal."""
