"""The learned part of the gate: advice at permission prompts, proposed lines, and the answers by accepted ones."""
