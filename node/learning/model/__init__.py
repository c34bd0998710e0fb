"""The optional language model that advises at permission prompts."""
