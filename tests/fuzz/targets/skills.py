"""The target of skills and commands from another machine."""

from __future__ import annotations

from mesh.base.codec import Malformed, encode
from mesh.base.errors import Refused
from node.base.messages.sync import Offer, OfferedFile
from node.learning.skills.library import about_of, command_offer, decode_skill_untrusted
from tests.fuzz.target import Target


def take_skill(data: bytes) -> None:
    try:
        offer = decode_skill_untrusted(data)
    except (Malformed, Refused):
        return
    assert offer.name.partition("/")[0] in ("skills", "commands")
    assert "\n" not in about_of(offer)
    for file in offer.files:
        assert all(part and part[0] != "." for part in f"{offer.name}/{file.path}".split("/"))
        assert "\x1b" not in file.data.decode()


_SOUND = (
    encode(Offer("skills/a", (OfferedFile("SKILL.md", b"---\ndescription: a\n---\ntext\n"),))),
    encode(command_offer("commands/git/fix", b"text\n")),
)
SKILL_TARGETS = {"node.learning.skills.library.decode_skill_untrusted": Target(take_skill, _SOUND)}
