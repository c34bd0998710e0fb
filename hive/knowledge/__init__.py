"""Lessons: counted from the user's decisions, stored, combined with those of other machines, and listed.

Each machine's counts are halved for every 30 days since its last observation. A person then adds ``weight * (min(5,
log2(1 + yes)) - min(5, log2(1 + no)))`` to a lesson's score, where the weight is the user's trust. An acceptance covers
one exact content.

Forgetting rewrites the database, so that no text survives in unused pages. A hash remains, which keeps old evidence
from teaching the lesson again. After a restore, other machines may hold newer evidence of this one, so it publishes
nothing until they have sent that back.
"""
