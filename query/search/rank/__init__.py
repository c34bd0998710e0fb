"""Rules of the lexical ranking, without I/O: the weights of spans, the plan for a question, and the final order."""
