"""Pure functions from lessons and decisions to advice, proposed rules and the text for a prompt.

``allow`` is advised only if the user has approved each of a call's commands on this machine; a denial on any machine
suffices for ``deny``. Other people's lessons can only lead to ``ask``. The model never sees the advice. A proposal's id
is a hash of its text, so a yes accepts exactly what was shown.
"""
