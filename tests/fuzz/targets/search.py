"""Targets of the search: files of questions."""

from __future__ import annotations

from query.search.evaluation import cases_untrusted
from tests.fuzz.target import Target

QUESTIONS = (
    b'{"questions": [{"corpus": "pot", "question": "how do I boil water?", "gold": ["guide.*(Boil|Heat)[a-z]{1,3}$"]}]}'
)

SEARCH = {"query.search.evaluation.cases_untrusted": Target(cases_untrusted, (QUESTIONS,))}
