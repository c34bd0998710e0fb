"""An action, which several replies can list."""

from __future__ import annotations

from typing import Annotated, TypedDict


class Action(TypedDict, total=False):
    """An action is something that you can do with a session, task, inbox item, job or step."""

    do: Annotated[str, "The name of the action, such as `open`, `say` or `cancel`."]
    label: Annotated[str, "The text for a button or menu entry."]
    needs: Annotated[
        str | None, "The input that the action needs from the user: `text`, `confirm` or `node` (a machine)."
    ]
    refused: Annotated[
        str | None, "A sentence that says why the action is not possible now. Null if no obstacle is known."
    ]
