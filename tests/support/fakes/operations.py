"""The operations that the node's features declare."""

from __future__ import annotations

from node.app import FEATURES

OPERATIONS = {operation.name: operation for feature in FEATURES for operation in feature.operations}
