"""``session search``: each of the owner's machines reads its own transcripts on request; nothing is stored.

If few sessions match, each machine sends its best with their counts of terms, and the asking machine scores them
together. Only redacted text counts. Redaction is slow, so it is done only for the candidates that decide the result.
"""
