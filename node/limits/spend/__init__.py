"""Counting of what agents use, on this machine and over the fleet.

Each machine has a copy of the fleet's entries, so ``spend`` waits for no other. A reply is counted once, also after a
resume, fork or move. Counts never go down: of two versions of an entry, the higher amounts count. A mere worker cannot
read the entries, so each task brings the totals along.

``ccusage@18.0.5 --offline`` gives the same totals for the samples in ``tests/support/homes``, with three exceptions. It
takes a reply's first count of tokens instead of the highest, counts a reply without a request id once per line, and
skips a reply after a truncated record.
"""
