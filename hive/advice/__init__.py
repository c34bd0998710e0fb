"""Pure functions from lessons and decisions to advice, proposed rules and the text for a prompt."""
