"""Exclusive claims: granted by one keeper a repository, with tokens that only rise.

A *register* says which machine is the keeper. Registers are ordered, and each machine stores the greatest that it has
seen. The first is chosen by a majority; each later keeper writes its own, with a higher epoch that is at least its
clock in seconds. Fencing tokens start at a million times the epoch, so they also rise after a restore.

The keeper commits a claim before it answers. The holder counts the lifetime from its request, less 30 s, and the keeper
from its commit, plus 30 s. So the holder gives up first, unless their clocks drift apart by a minute.

A new keeper grants nothing while any machine may still rely on an earlier claim. Each machine reports how long its
claims last. For a silent one, the keeper takes its predecessor's report, or waits for the longest lifetime in the
register. A machine whose keeper does not answer judges writes by the last table that it got.

The parts:

1. Each repository has a pure core on each machine (``core``): ``holder`` asks and renews, ``election`` finds the first
   keeper, ``keeper`` grants, ``mirror`` copies its table.
2. The runner commits what a core stores, and only then sends its messages (``runner``). The gate reads the mirror
   (``service``).
3. ``apply`` and jobs ask through ``node.tasks.state.start_conditions``, and ``fence`` decides.
"""
