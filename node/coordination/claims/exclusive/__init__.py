"""Exclusive claims: granted by one keeper a repository, with tokens that only rise.

The parts:

1. Each repository has a pure core on each machine (``core``): ``holder`` asks and renews, ``election`` finds the first
   keeper, ``keeper`` grants, ``mirror`` copies its table.
2. The runner commits what a core stores, and only then sends its messages (``runner``). The gate reads the mirror
   (``service``).
3. ``apply`` and jobs ask through ``node.tasks.state.start_conditions``, and ``fence`` decides.
"""
