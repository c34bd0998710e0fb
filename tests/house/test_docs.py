"""The manual matches the code, and keeps its shape: names, index and links.

The names are found in the code; only the functions that shape JSON answers are listed here, in ``FIELDS``.
"""

from __future__ import annotations

import ast
import importlib
import inspect
import pkgutil
import re
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import pytest

from mesh.base.codec import Registry
from mesh.base.errors import MeshError, Usage, outside
from mesh.records.kinds import KINDS
from node.base.command_names import GLOBAL_OPTIONS, shown_spelling
from node.base.config.settings import SETTINGS
from node.cli.client import NodeError
from node.cli.commands import COMMANDS, command_parser
from node.cli.commands.help.screens import help_text
from node.cli.commands.help.texts import all_texts, find_command
from node.cli.parser import ArgumentParser
from tests.house.test_revision import OF_EVERY_RELEASE
from tests.support.reference.pages import BLOCKS, generated, quantity

ROOT = Path(__file__).parents[2]
DOCS = ROOT / "docs"
PACKAGES = ("mesh", "node", "hive", "query")
PAGES = sorted([*DOCS.rglob("*.md"), ROOT / "README.md", ROOT / "CHANGELOG.md"])


def read(name: str) -> str:
    return (DOCS / name).read_text()


def sections(text: str) -> dict[str, str]:
    """Every heading of a page, without its marks, with what stands between it and the next heading."""
    found: dict[str, str] = {}
    heading, fenced = "", False
    for line in text.splitlines():
        fenced ^= line.startswith("```")
        if not fenced and (match := re.match(r"#{1,4} (.+)", line)):
            heading = match[1].strip()
            assert heading not in found, f"two headings are called {heading!r}"
            found[heading] = ""
        elif heading:
            found[heading] += line + "\n"
    return found


def rows(text: str) -> list[list[str]]:
    """The cells of every table row, without the lines under the heads."""
    lines = [line for line in text.splitlines() if line.startswith("| ")]
    return [[cell.strip().replace("\\|", "|") for cell in re.split(r"(?<!\\)\|", line)[1:-1]] for line in lines]


def modules() -> Iterator[ModuleType]:
    for package in PACKAGES:
        top = importlib.import_module(package)
        yield top
        for found in pkgutil.walk_packages(top.__path__, package + "."):
            yield importlib.import_module(found.name)


# The reference -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", BLOCKS)
def test_a_generated_page_is_current(name: str):
    assert read(f"reference/{name}").splitlines() == generated(name).splitlines(), (
        "run: python -m tests.support.reference"
    )


def test_a_limit_is_written_in_the_unit_of_its_name():
    limits = {"SILENT_S": 7.5, "KEPT_MS_MAX": 600_000, "tasks.keep_d": 7, "relay_bytes_s": 1 << 20, "ROWS_MAX": 3600}
    assert [quantity(*limit) for limit in limits.items()] == ["7.5 s", "10 min", "7 days", "1 MiB", "3,600"]


def test_every_limit_says_what_happens_there():
    limits = rows(read("reference/limits.md"))
    assert len(limits) > 30, "the search itself is broken"
    assert not [limit for limit, _, what_happens in limits if len(what_happens) <= 10]


def test_the_global_options_are_told():
    body = sections(read("reference/commands.md"))["Global options"]
    assert not [option for option in GLOBAL_OPTIONS if option not in body]


def parsers(parser: ArgumentParser, words: list[str]) -> Iterator[tuple[list[str], ArgumentParser]]:
    """A command's parser and those below it."""
    yield words, parser
    for name, inner in parser.subcommands().items():
        yield from parsers(inner, [*words, name])


def test_every_command_and_option_has_help():
    screens = {path: help_text(path, 100) for path, text in all_texts().items() if not text.hidden}
    missing = []
    for words, parser in (found for name in COMMANDS for found in parsers(command_parser(name), name.split())):
        path, rest = find_command(words)
        assert not rest, f"{words} has no help"
        if not all_texts()[path].hidden:
            body = "".join(text for name, text in screens.items() if f"{name} ".startswith(f"{path} "))
            options = [option for action in parser.arguments() for option in action.option_strings]
            missing += [(*words, option) for option in options if option not in body]
            missing += [(*words, one.dest) for one in parser.arguments() if one.option_strings and not one.help]
    assert not missing


FIELDS = [
    ("stop", "node.limits.hold.stop", "json"),
    ("status", "node.machines.handlers", "status"),
    ("status", "node.machines.handlers", "_links"),
    ("machine trust", "node.machines.trust", "show"),
    ("machine trust", "node.machines.trust", "_rights"),
    ("self uninstall", "node.cli.commands.self.uninstall", "_plan"),
    ("self disk", "node.machines.space.handlers", "_as_json"),
    ("machine forget", "node.machines.handlers", "forget"),
    ("machine key list", "node.machines.handlers", "list_keys"),
    ("machine key show", "node.machines.handlers", "show_key"),
    ("machine key rotate", "node.machines.membership.key_rotation", "rotate"),
    ("machine key promote", "node.machines.membership.promote", "_plan"),
    ("machine key approve", "node.machines.membership.key_rotation", "_shown"),
    ("machine key approve", "node.machines.membership.key_rotation", "approve"),
    ("invite", "node.machines.membership.invites", "invite"),
    ("invite --ssh", "node.cli.commands.machine.invite_ssh", "add"),
    ("invite list", "node.machines.membership.invites", "_open_json"),
    ("join", "node.machines.membership.invites", "settle"),
    ("machine pair", "node.machines.membership.pair", "_let_in"),
    ("machine pair", "node.machines.membership.pair", "_digits"),
    ("machine pair", "node.machines.membership.pair", "_found"),
    ("machine discover", "node.machines.handlers", "discover"),
    ("machine connect", "node.machines.handlers", "connect"),
    ("up", "node.app", "facts"),
    ("down", "node.cli.commands.down", "_down"),
    ("self service", "node.cli.commands.self.service", "_facts"),
    ("session show", "node.sessions.show.detail", "describe"),
    ("session show", "node.sessions.show.detail", "_model"),
    ("session show", "node.sessions.show.detail", "_file"),
    ("inbox, allow, deny", "node.inbox.handlers", "_answer"),
    ("run, delegate, logs", "node.cli.commands.run.follow", "output_lines"),
    ("lesson status", "hive.knowledge.curator", "status"),
    ("A lesson", "hive.knowledge.lessons", "shown"),
    ("lesson show", "hive.knowledge.curator", "show"),
    ("lesson add TEXT", "node.learning.lessons.handlers", "learn"),
    ("share add --outsider", "query.access.grants", "_public"),
    ("share list --outsider", "query.access.grants", "as_json"),
    ("share index ask", "query.search.answer", "cited"),
    ("demo", "node.cli.commands.demo.command", "_demo"),
    ("config list", "node.cli.commands.config.command", "_list"),
    ("config set", "node.cli.commands.config.command", "_change"),
    ("config reload", "node.machines.node_handlers", "config_reload"),
]
"""Which function shapes which answer, by its heading in reference/json.md or the first words of its list item."""


@pytest.mark.parametrize(("heading", "module", "function"), FIELDS, ids=[f"{m}.{f}" for _, m, f in FIELDS])
def test_every_field_of_an_answer_is_told(heading: str, module: str, function: str):
    tree = ast.parse(inspect.getsource(importlib.import_module(module)))
    shaping = [
        node
        for node in ast.walk(tree)
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)) and node.name == function
    ]
    assert shaping, "the function that shapes this answer has another name now"
    answers = [dictionary for node in shaping[:1] for dictionary in ast.walk(node) if isinstance(dictionary, ast.Dict)]
    keys = {
        key.value
        for answer in answers
        for key in answer.keys
        if isinstance(key, ast.Constant) and isinstance(key.value, str)
    }
    assert keys
    page = read("reference/json.md").partition("\n## Exit codes")[0]
    body = (dict(re.findall(r"(?m)^- `([^`]+)`(.*(?:\n  .*)*)", page)) | sections(page))[heading]
    missing = sorted(key for key in keys if not re.search(rf"[`\"]{key}\??[`\"]", body))
    assert not missing, f"{heading!r} in docs/reference/json.md lacks these fields"


def families() -> Iterator[type[MeshError]]:
    list(modules())
    waiting = [MeshError]
    while waiting:
        family = waiting.pop()
        waiting += family.__subclasses__()
        if family.__module__.partition(".")[0] in PACKAGES and family is not NodeError:
            yield family


def test_every_kind_of_error_has_its_row_with_its_exit_code():
    table = rows(sections(read("reference/json.md"))["Errors"])
    told = {kind.strip("`"): cells[-1] for cells in table for kind in cells[0].split(", ")}
    found = {family.kind: outside(family.__new__(family)).exit_code for family in families()}
    assert found["usage"] == outside(Usage("")).exit_code == 2
    assert not sorted(set(found) - set(told)), "kinds of errors without a row in docs/reference/json.md"
    assert not sorted(set(told) - set(found) - {"kind"}), "rows of kinds there are not"
    wrong = [kind for kind, code in found.items() if not told[kind].startswith(str(code))]
    assert not wrong


# The protocol --------------------------------------------------------------------------------------------------


def test_every_record_kind_has_its_row_with_its_quota_size_and_life():
    told = {cells[0]: cells for cells in rows(sections(read("internals/protocol.md"))["3. Records"])}
    for number, rule in KINDS.items():
        row = told[str(number)]
        assert row[1].split(" (")[0] == rule.name
        assert row[2] == rule.category.name.lower()
        assert [row[5], row[6]] == [str(rule.quota), str(rule.body_bytes_max)]
        assert (row[7] == "yes") is rule.terminal
        if rule.life_ms is None:
            assert row[4] in ("for ever", "its own")
        else:
            amount, unit = row[4].split()
            assert int(amount) * {"min": 60_000, "h": 3_600_000, "d": 86_400_000}[unit] == rule.life_ms
    assert {cells for cells in told if cells.isdigit()} == {str(number) for number in KINDS}


def test_no_tag_is_used_twice_and_those_of_every_release_are_listed():
    section = sections(read("internals/protocol.md"))["5. Messages on a link"]
    told = dict(re.findall(r"[|,] (\d+) ([A-Z]\w+)", section))
    tags: dict[int, type] = {}
    for registry in (value for module in modules() for value in vars(module).values() if isinstance(value, Registry)):
        for number, kind in registry.tags.items():
            assert tags.setdefault(number, kind) is kind, f"two messages have the tag {number}"
    assert told == {str(number): kind.__name__ for number, kind in OF_EVERY_RELEASE.items()}


# The pages -----------------------------------------------------------------------------------------------------


def test_every_decision_is_a_numbered_heading_with_text():
    files = sorted((DOCS / "internals/decisions").iterdir())
    numbers = [int(path.name[:4]) for path in files]
    assert len(set(numbers)) == len(numbers), "two decisions bear one number"
    for number, path in zip(numbers, files, strict=True):
        head, _, text = path.read_text().partition("\n")
        assert path.suffix == ".md"
        assert path.name.startswith(f"{number:04}-")
        assert re.match(rf"# {number:04} \S.+", head)
        assert len(text.split()) >= 30, f"{path.name} does not say why"


def sh_blocks(text: str) -> list[list[str]]:
    return [block.strip().splitlines() for block in re.findall(r"^```sh\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)]


def test_the_readme_begins_with_two_plain_blocks():
    blocks = sh_blocks((ROOT / "README.md").read_text())
    assert len(blocks) >= 2
    for line in (line for block in blocks[:2] for line in block):
        assert not re.match(r"[$#>]|sudo ", line), "a block is pasted as it stands"
        assert not re.search(r"<[a-z-]+>|\.\.\.|\bread \b", line), "a block asks for nothing"
    assert blocks[0][-1].endswith("hivemesh demo")
    assert "pytest" in blocks[1][-1]
    runner = (ROOT / ".ci" / "run").read_text()
    assert "README.md" in runner
    assert "n == 2" in runner, "the runner takes the command of the second block"


def anchors(text: str) -> set[str]:
    """The anchors that GitHub gives to the headings of a page."""
    found: set[str] = set()
    for heading in re.findall(r"(?m)^#{1,6} +(.+)", re.sub(r"(?ms)^```.*?^```", "", text)):
        slug = re.sub(r"\]\([^)]*\)|[^\w -]", "", heading.strip().lower()).replace(" ", "-")
        anchor, repeats = slug, 0
        while anchor in found:
            repeats += 1
            anchor = f"{slug}-{repeats}"
        found.add(anchor)
    return found


def test_anchors_are_made_of_headings_outside_of_code():
    assert anchors("# 3. `up --name`, [too](a.md)\n## Use\n```sh\n# comment\n```\n## Use\n") == {
        "3-up---name-too",
        "use",
        "use-1",
    }


@pytest.mark.parametrize("page", PAGES, ids=[str(page.relative_to(ROOT)) for page in PAGES])
def test_links_and_paths_lead_somewhere(page: Path):
    text = page.read_text()
    for target, anchor in re.findall(r"\]\(([^)#\s]*)(?:#([^)]*))?\)", text):
        if "://" not in target and not target.startswith("mailto:"):
            linked = page.parent / target if target else page
            assert linked.exists(), f"{page.name} links to {target}"
            if anchor and linked.suffix == ".md":
                assert anchor in anchors(linked.read_text()), (
                    f"{page.name} links to {target}#{anchor}, which is no heading"
                )
    for path in re.findall(r"`((?:docs|tests|mesh|node|hive|query)/[A-Za-z0-9_./-]*)`", text):
        assert (ROOT / path).exists(), f"{page.name} speaks of {path}"


@pytest.mark.parametrize("page", PAGES, ids=[str(page.relative_to(ROOT)) for page in PAGES])
def test_modules_spoken_of_exist(page: Path):
    for name in re.findall(rf"`((?:{'|'.join(PACKAGES)})(?:\.\w+)+)`", page.read_text()):
        assert (
            name.endswith((".db", ".py")) or name in {setting.key for setting in SETTINGS} or _exists(name.split("."))
        ), f"{page.name} speaks of {name}"


def test_modules_in_the_journeys_of_packages_exist():
    missing = [
        f"{file}: {name}"
        for package in PACKAGES
        for file in (ROOT / package).rglob("__init__.py")
        for name in re.findall(
            r"(?:\(|, +)``([a-z_.]+)``(?=[,)])", " ".join(file.read_text().partition("\n1. ")[2].split())
        )
        if not (_exists(name.split(".")) or _exists([*file.parent.relative_to(ROOT).parts, *name.split(".")]))
    ]
    assert not missing


def _exists(parts: list[str]) -> bool:
    """Whether dotted words are a module or package, or one of those and a name it defines."""
    for count in range(len(parts), 0, -1):
        place = ROOT.joinpath(*parts[:count])
        source = place.with_suffix(".py") if place.with_suffix(".py").exists() else place / "__init__.py"
        if source.exists():
            rest = parts[count:]
            return not rest or (
                len(rest) == 1
                and bool(
                    re.search(
                        rf"^\s*(?:(?:async )?def|class) {rest[0]}\b|^{rest[0]}\b|, {rest[0]} = |^{rest[0]},",
                        source.read_text(),
                        re.MULTILINE,
                    )
                )
            )
    return False


def test_pages_have_lower_case_names_in_four_folders():
    names = {str(page.relative_to(DOCS)) for page in DOCS.rglob("*.md")} - {"README.md"}
    assert not [name for name in names if not re.fullmatch(r"(start|guides|reference|internals)/[a-z0-9/-]+\.md", name)]


def test_the_index_names_every_page():
    linked = {DOCS / target for target in re.findall(r"\]\(([^)#]+)", read("README.md"))}
    assert not {*DOCS.glob("*/*.md"), DOCS / "internals/decisions"} - linked


def test_each_release_in_the_changelog_has_the_usual_headings_in_order():
    usual = ["Upgrade", "Security", "Added", "Changed", "Fixed"]
    for release in re.split(r"(?m)^## ", (ROOT / "CHANGELOG.md").read_text())[1:]:
        headings = re.findall(r"(?m)^### (.+)", release)
        assert headings
        assert headings == [heading for heading in usual if heading in headings]


def old_spellings(text: str) -> list[str]:
    """The commands in a text that the help spells otherwise. Without ``hivemesh``, it takes two words to know one."""
    found = []
    for start, line in re.findall(r"(`(?!hivemesh)|\bhivemesh )([a-z-]+(?: (?!hivemesh)[a-z-]+)?)", text):
        shown = " ".join(shown_spelling(line.split()))
        if shown != line and (start != "`" or (" " in line and shown in all_texts())):
            found.append(line)
    return found


def test_old_spellings_are_told_from_other_words():
    text = "$ hivemesh peers\n`hivemesh hold on`, `rules add X`; `rule add`, `rules`, `rm -r`, `hivemesh invite`"
    assert old_spellings(text) == ["peers", "hold on", "rules add"]


def test_only_the_changelog_has_old_spellings():
    texts = {page: page.read_text() for page in PAGES if page.name != "CHANGELOG.md"}
    # Without `hivemesh` in front, the commands of this page are those of claudectl and anthrex.
    texts[DOCS / "reference/other-tools.md"] = read("reference/other-tools.md").replace("`", "'")
    found = [f"{page.relative_to(ROOT)}: {line}" for page, text in texts.items() for line in old_spellings(text)]
    assert not found, "\n".join(found)
