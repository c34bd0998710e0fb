"""Views of the journal: the gate's decisions, their statistics, and insights."""
