"""One rule for names: every verb takes whatever a list printed. Start with ``resolve``; ``targets`` has the rule."""
