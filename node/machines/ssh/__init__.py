"""Links and joins through the user's ssh, for a machine whose port cannot be reached.

``routes`` keeps the logins that the user has named, and dials them by ``login`` when ``retry`` allows it. On the other
machine ``hivemesh pipe`` hands the connection to ``piped``.
"""
