"""Updates of the owner's other machines over the link."""
