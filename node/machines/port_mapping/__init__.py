"""Asks the router to forward a port to this machine, if the setting ``port_mapping`` is on."""
