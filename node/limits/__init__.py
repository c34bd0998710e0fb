"""Money, quota and time: what agents have used, and what stops them. It imports ``learning`` and below.

``spend`` keeps the ledger, ``budgets`` enforces limits, ``quota`` follows the agents' logins, ``hold`` stops new work,
``turns`` interrupts paused sessions, ``checkpoints`` restarts full sessions, ``outage`` lets broken turns go on, and
``report`` tells what happened in an absence. Start with ``spend/ledger``.

The enforcement of a limit:

1. Each reply in a transcript is priced and added to the ledger, whose entries go to the owner's other machines
   (``spend``).
2. The node works out where each ``limit`` line stands, and writes that to a file beside the rules (``budgets``).
3. Under a limit the hook has the node count the newest replies (``node.hooks.count_before_limit``), then decides from
   that file.
"""
