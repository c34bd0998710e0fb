"""Parser of bash command lines, by recursive descent.

It runs before each tool call of an agent, so it imports nothing and compiles no regular expression. Runs of ordinary
characters are skipped with ``find``, so time depends on the number of tokens, which is bounded.
"""

from __future__ import annotations

TOKENS_MAX = 15_000
"""Tokens of one line, with the scripts inside it; parsing stops there, and the line counts as not understood."""
DEPTH_MAX = 24
"""Nesting of commands and substitutions; parsing stops there too."""
NAME_CHARS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_0123456789"

_BREAKS = " \t\n;&|<>()"
_CLOSERS = ("then", "elif", "else", "fi", "do", "done", "esac", "}")
_OPERATORS = ("&&", "||", "|&", ";", "|", "&")
_CASE_ENDS = (";;&", ";;", ";&")
_REDIRECTS = ("<<<", "<<-", "&>>", "<<", ">>", ">|", "&>", ">&", "<&", "<>", "<", ">")
_ESCAPES = dict(zip("abeEfnrtv\\'\"?", "\a\b\x1b\x1b\f\n\r\t\v\\'\"?", strict=True))


class Unparsable(Exception):
    """The line is not valid, or exceeds a limit; the argument is the cause."""


class Budget:
    """The work left for one line."""

    def __init__(self, steps: int = TOKENS_MAX) -> None:
        self.steps = steps

    def spend(self, chars: int = 0) -> None:
        """Count one step, and the characters that it copies."""
        self.steps -= 1 + (chars >> 10)
        if self.steps < 0:
            raise Unparsable("it is too long")


class Part:
    """A piece of a word.

    Attributes:
        kind: ``text``, ``escapes`` (``$'..'``), ``variable``, ``braces`` (``${..}``), ``arithmetic``, ``array``,
            ``command``, ``process``, or ``unusual``: text that some shells evaluate.
        text: The characters without quoting, a variable's name, or the direction of a process substitution.
        script: The commands of a substitution.
        words: The content of braces and arithmetic, or the elements of an array.
    """

    __slots__ = ("kind", "quoted", "script", "text", "words")

    def __init__(
        self, kind: str, text: str, quoted: bool, script: Node | None = None, words: list[Word] | None = None
    ) -> None:
        self.kind = kind
        self.text = text
        self.quoted = quoted
        self.script = script
        self.words = words or []


Word = list[Part]


class Node:
    """A command.

    Attributes:
        kind: ``simple``, ``list``, ``subshell``, ``if``, ``while``, ``for``, ``case``, ``function`` or ``test``.
        name: Of a function, or of a loop's variable.
        prefix: ``!``, ``time`` and ``coproc`` in front of it.
        redirects: Descriptor, operator and target; the target of a here-document is its body.
        operators: In a list, the operator after each child.
        span: Start and end of a list's child in the text, without a comment.
    """

    __slots__ = ("assignments", "children", "kind", "name", "operators", "prefix", "redirects", "span", "words")

    def __init__(self, kind: str, *children: Node, name: str = "") -> None:
        self.kind = kind
        self.name = name
        self.span = (0, 0)
        self.children = list(children)
        self.operators: list[str] = []
        self.prefix: list[str] = []
        self.assignments: list[Word] = []
        self.words: list[Word] = []
        self.redirects: list[tuple[str, str, Word]] = []


def parse_untrusted(line: str, budget: Budget | None = None) -> tuple[Node, str]:
    """Parse a command line.

    Returns:
        The list of its commands and an empty text; or the commands before an error, and its cause.
    """
    script = Node("list")
    try:
        _Parser(line, budget or Budget(), 0).whole(script)
    except Unparsable as error:
        return script, str(error)
    return script, ""


def is_assignment(word: Word) -> bool:
    """Return whether a word has the form ``NAME=value``, ``NAME+=value`` or ``NAME[index]=value``."""
    if not word or word[0].kind != "text" or word[0].quoted:
        return False
    text = word[0].text
    rest = text.lstrip(NAME_CHARS)
    if len(rest) == len(text) or text[0].isdigit():
        return False
    return rest.startswith(("=", "+=")) or (
        rest.startswith("[") and any("]=" in part.text for part in word if not part.quoted)
    )


class _Parser:
    """Parser of one text; every method moves ``at`` past the characters that it has read."""

    def __init__(self, text: str, budget: Budget, depth: int) -> None:
        budget.spend(len(text))
        self.text = text
        self.at = 0
        self.budget = budget
        self.depth = depth
        self.substitutions = 0
        self.gap = (0, 0)  # the latest spaces and comments
        self.masks: dict[str, bytes] = {}
        self.documents: list[tuple[str, Word]] = []

    def whole(self, script: Node) -> Node:
        self._list(script)
        if self.at < len(self.text):
            raise Unparsable("it has a syntax error")
        self._read_documents()
        return script

    # Characters

    def _next_of(self, stops: str) -> int:
        """Find the next of some ASCII characters, or the end."""
        if stops not in self.masks:
            table = bytes.maketrans(b"\0" + stops.encode(), b"x" + bytes(len(stops)))
            self.masks[stops] = self.text.encode("ascii", "replace").translate(table) + b"\0"
        return self.masks[stops].find(0, min(self.at, len(self.text)))

    def _until(self, stops: str) -> str:
        start, self.at = self.at, self._next_of(stops)
        self.budget.spend(max(self.at - start, 0))
        return self.text[start : self.at]

    def _sees(self, *tokens: str) -> bool:
        return self.text.startswith(tokens, self.at)

    def _take(self, *tokens: str) -> str:
        if not self.text.startswith(tokens, self.at):
            return ""
        token = next(token for token in tokens if self.text.startswith(token, self.at))
        self.at += len(token)
        self.budget.spend()
        return token

    def _run_of(self, characters: str, most: int) -> str:
        ahead = self.text[self.at : self.at + most]
        size = len(ahead) - len(ahead.lstrip(characters))
        self.at += size
        return ahead[:size]

    def _expect(self, token: str) -> None:
        if not self._take(token):
            raise Unparsable(f"a {token} is missing")

    def _skip(self, *, lines: bool = False) -> None:
        start = self.gap[0] if self.gap[1] == self.at else self.at
        while self._sees(" ", "\t", "\\\n", "#") or (lines and self._sees("\n")):
            self.budget.spend()
            if self._sees("#"):
                self._until("\n")
            elif not self._run_of(" \t", 256) and self._take("\\\n", "\n") == "\n":
                self._read_documents()
        self.gap = (start, self.at)

    def _keyword(self) -> str:
        return self.text[self.at : min(self._next_of(_BREAKS), self.at + 9)]

    def _descend(self) -> None:
        self.depth += 1
        if self.depth > DEPTH_MAX:
            raise Unparsable("it is nested too deeply")

    # Commands

    def _list(self, node: Node | None = None) -> Node:
        node = node or Node("list")
        while True:
            self._skip(lines=True)
            if self.at >= len(self.text) or self._sees(")", *_CASE_ENDS) or self._keyword() in _CLOSERS:
                break
            node.children.append(self._command())
            node.operators.append(";")
            if not self._sees("\n", *_OPERATORS) or self._sees(*_CASE_ENDS):
                break
            node.operators[-1] = (self._take(*_OPERATORS) or ";").replace("|&", "|")
        if node.operators and node.operators[-1] not in (";", "&"):
            raise Unparsable("a command is missing")
        return node

    def _block(self, closer: str) -> Node:
        node = self._list()
        self._expect(closer)
        return node

    def _command(self) -> Node:
        self._descend()
        prefix, start = [], self.at
        while (keyword := self._keyword()) in ("!", "coproc") or (keyword == "time" and not self._sees("time -")):
            prefix.append(self._take(keyword))
            self._skip()
        if keyword in _COMPOUND:
            self._take(keyword)
            node = _COMPOUND[keyword](self)
        else:
            node = self._parenthesis() if self._sees("(") else self._simple()
        while self._redirect(node):
            pass
        node.prefix, node.span = prefix, (start, self.gap[0])
        self.depth -= 1
        return node

    def _simple(self) -> Node:
        node = Node("simple")
        while True:
            if self._redirect(node):
                continue
            word = self._word()
            if not word:
                break
            (node.assignments if not node.words and is_assignment(word) else node.words).append(word)
        if len(node.words) == 1 and self._sees("("):
            return self._function_body(node.words[0])
        if not (node.words or node.assignments or node.redirects):
            raise Unparsable("a command is missing")
        return node

    def _parenthesis(self) -> Node:
        if arithmetic := self._arithmetic(quoted=False):
            node = Node("test")
            node.words.append([arithmetic])
            return node
        self._expect("(")
        return Node("subshell", self._block(")"))

    def group(self) -> Node:
        return self._block("}")

    def conditional(self) -> Node:
        node = Node("if", self._block("then"), self._list())
        while self._take("elif"):
            node.children += [self._block("then"), self._list()]
        node.children.append(self._list() if self._take("else") else Node("list"))
        self._expect("fi")
        return node

    def while_loop(self) -> Node:
        return Node("while", self._block("do"), self._block("done"))

    def for_loop(self) -> Node:
        self._skip()
        node = Node("while", self._parenthesis()) if self._sees("((") else Node("for", name=self._until(_BREAKS))
        self._skip(lines=True)
        node.words = self._words() if self._take("in") else [[Part("variable", "@", True)]]
        self._take(";")
        self._skip(lines=True)
        self._expect("do")
        node.children.append(self._block("done"))
        return node

    def case(self) -> Node:
        node = Node("case")
        self._skip()
        node.words.append(self._word())
        self._skip(lines=True)
        self._expect("in")
        self._skip(lines=True)
        while self._keyword() != "esac":
            self._take("(")
            node.words += self._words()
            while self._take("|"):
                node.words += self._words()
            self._expect(")")
            node.children.append(self._list())
            self._take(*_CASE_ENDS)
            self._skip(lines=True)
        self._expect("esac")
        return node

    def function(self) -> Node:
        self._skip()
        return self._function_body(self._word())

    def _function_body(self, name: Word) -> Node:
        self._skip()
        if self._take("("):
            self._skip()
            self._expect(")")
        self._skip(lines=True)
        return Node("function", self._command(), name="".join(part.text for part in name))

    def test(self) -> Node:
        node = Node("test")
        self._skip(lines=True)
        while self._keyword() != "]]":
            if word := self._word():
                node.words.append(word)
            elif not self._take(*"&|<>()"):
                break
            self._skip(lines=True)
        self._expect("]]")
        return node

    # Redirections

    def _redirect(self, node: Node) -> bool:
        self._skip()
        start = self.at
        descriptor = self._run_of("0123456789", 10)
        if self._sees("{") and (name := self._until(_BREAKS)).endswith("}") and name[1:-1].isidentifier():
            descriptor = name
        is_word = self.at != start + len(descriptor) or self._sees("<(", ">(") or (descriptor and self._sees("&"))
        operator = "" if is_word else self._take(*_REDIRECTS)
        if not operator:
            self.at = start
            return False
        self._skip()
        target = self._word()
        if not target:
            raise Unparsable("a redirection has no target")
        if operator in ("<<", "<<-"):
            self.documents.append((operator, target))
        node.redirects.append((descriptor, operator, target))
        return True

    def _read_documents(self) -> None:
        """Replace the delimiter of each here-document of the line that just ended by its body."""
        for operator, word in self.documents:
            if any(part.kind not in ("text", "escapes") for part in word):
                raise Unparsable("the end of a here-document is unclear")
            delimiter = "".join(part.text for part in word)
            body = self._document(delimiter, "\t" if operator == "<<-" else "")
            if any(part.quoted for part in word):
                word[:] = [Part("text", body, True)]
            elif "\\\n" in body and (
                body.endswith("\\\n") or body.replace("\\\n", "").count(delimiter) != body.count(delimiter)
            ):
                raise Unparsable("the end of a here-document is unclear")
            else:
                word[:] = _Parser(body, self.budget, self.depth).interpolated("")
        self.documents = []

    def _document(self, delimiter: str, indent: str) -> str:
        start = self.at
        while self.at < len(self.text) and (found := self.text.find(delimiter, self.at)) >= 0:
            self.at = begin = self.text.rfind("\n", 0, found) + 1
            line = self._until("\n").lstrip(indent)
            self._take("\n")
            if line == delimiter:
                return self.text[start:begin]
            if self.substitutions and line.startswith(delimiter) and ")" in line:
                self.at = found + len(delimiter)
                return self.text[start:begin]
        self.at = len(self.text)
        return self.text[start:]

    # Words

    def _words(self, *, lines: bool = False) -> list[Word]:
        words = []
        self._skip(lines=lines)
        while word := self._word():
            words.append(word)
            self._skip(lines=lines)
        return words

    def _word(self) -> Word:
        word = self._parts(_BREAKS)
        while self._sees("(", "<(", ">("):
            last = word[-1].text[-1:] if word and not word[-1].quoted else ""
            self._descend()
            if direction := self._take("<(", ">("):
                word.append(Part("process", direction[0], True, self._substitution()))
            elif last == "=" and self._take("("):
                word.append(Part("array", "", True, words=self._words(lines=True)))
                self._expect(")")
            elif last and last in "?*+@!" and self._take("("):  # an extended glob, widened to a star
                word[-1].text = word[-1].text[:-1] + "*"
                word += [Part("unusual", "", True), *(part for part in self._balanced() if part.kind != "text")]
            else:
                self.depth -= 1
                break
            self.depth -= 1
            word += self._parts(_BREAKS)
        return word

    def _parts(self, stops: str, quotes: str = "'\"") -> Word:
        """Read up to the first of some characters that is not quoted."""
        word: Word = []
        while True:
            pieces = [self._until(stops + quotes + "\\$`")]
            while self._take("\\\n"):
                pieces.append(self._until(stops + quotes + "\\$`"))
            if any(pieces):
                word.append(Part("text", "".join(pieces), False))
            if self.at >= len(self.text) or self.text[self.at] in stops:
                return word
            word += self._special()

    def _special(self) -> Word:
        opener = self._take("'", '"', "\\", "$'", '$"')
        if opener == "'":
            text = self._until("'")
            self._expect("'")
            return [Part("text", text, True)]
        if opener == "\\":
            self.at += 1
            return [Part("text", self.text[self.at - 1 : self.at], True)]
        if opener == "$'":
            return [self._escapes()]
        if opener == '$"':
            return [Part("escapes", "", True), *self.interpolated('"')]
        return self.interpolated('"') if opener else [self._expansion(quoted=False)]

    def interpolated(self, closer: str) -> Word:
        """Read the inside of double quotes, or without a closer all of a here-document."""
        word: Word = []
        while True:
            if text := self._until(closer + "\\$`"):
                word.append(Part("text", text, True))
            if self._take("\\"):
                word.append(Part("text", (self._take(*closer, *"\\$`\n") or "\\").strip("\n"), True))
            elif self._sees("$", "`"):
                word.append(self._expansion(quoted=True))
            else:
                break
        if closer:
            self._expect(closer)
        return word or [Part("text", "", True)]

    def _escapes(self) -> Part:
        pieces = [self._until("'\\")]
        while self._take("\\"):
            if digits := self._run_of("01234567", 3):
                pieces.append(chr(int(digits, 8) & 255))
            elif letter := self._take("x", "u", "U"):
                digits = self._run_of("0123456789abcdefABCDEF", {"x": 2, "u": 4, "U": 8}[letter])
                if not digits or int(digits, 16) > 0x10FFFF or 0xFDD0 <= int(digits, 16) <= 0xFDEF:
                    raise Unparsable("it has an unusual escape")
                pieces.append(chr(int(digits, 16)))
            elif self._sees("c"):
                raise Unparsable("it has an unusual escape")
            else:
                pieces.append(_ESCAPES.get(self._take(*_ESCAPES), "\\"))
            pieces.append(self._until("'\\"))
        self._expect("'")
        return Part("escapes", "".join(pieces).partition("\0")[0], True)

    def _expansion(self, *, quoted: bool) -> Part:
        self._descend()
        if self._take("`", "$") == "`":
            part = self._backquotes(quoted)
        elif arithmetic := self._arithmetic(quoted=quoted):
            part = arithmetic
        elif self._take("("):
            part = Part("command", "", quoted, self._substitution())
        elif self._sees("{ ", "{\t", "{\n", "{|", "\\\n"):
            raise Unparsable("it has an unusual substitution")
        elif self._take("{"):
            part = Part("braces", "", quoted, words=[self._parts("}")])
            self._expect("}")
            if any(mark in inner.text for inner in part.words[0] for mark in ("$(", "`", "<(", ">(")):
                raise Unparsable("it has an unusual substitution")  # shells differ on what quotes mean here
        else:
            name = self._run_of("0123456789@*#?$!-", 1) or self._run_of(NAME_CHARS, 256)
            if name and self._sees("\\\n") and self.text[self.at + 2 : self.at + 3] in NAME_CHARS:
                raise Unparsable("it has an unusual substitution")
            kind = "unusual" if self._sees(*"[=~^+") else "escapes"  # bash's $[1+1], zsh's $=NAME
            part = Part("variable", name, quoted) if name else Part(kind, "$", True)
        self.depth -= 1
        return part

    def _substitution(self) -> Node:
        outer, self.documents = self.documents, []
        self.substitutions += 1
        script = self._block(")")
        self.substitutions -= 1
        if self.documents:
            raise Unparsable("the end of a here-document is unclear")
        self.documents = outer
        return script

    def _backquotes(self, quoted: bool) -> Part:
        pieces = [self._until("`\\")]
        while self._take("\\"):
            pieces += [self._take(*"`$\\", *('"' if quoted else "")) or "\\", self._until("`\\")]
        self._expect("`")
        return Part("command", "", quoted, _Parser("".join(pieces), self.budget, self.depth).whole(Node("list")))

    def _arithmetic(self, *, quoted: bool) -> Part | None:
        """Read ``((...))``; reads nothing where the parentheses turn out to be two subshells."""
        start = self.at
        if self._take("(("):
            inner = self._balanced('"')
            if self._take(")"):
                return Part("arithmetic", "", quoted, words=[inner])
        self.at = start
        return None

    def _balanced(self, quotes: str = "'\"") -> Word:
        word, level = [], 1
        while level:
            word += self._parts("()", quotes)
            if self._take("("):
                level += 1
            else:
                self._expect(")")
                level -= 1
        return word


_COMPOUND = {
    "{": _Parser.group,
    "if": _Parser.conditional,
    "while": _Parser.while_loop,
    "until": _Parser.while_loop,
    "for": _Parser.for_loop,
    "select": _Parser.for_loop,
    "case": _Parser.case,
    "function": _Parser.function,
    "[[": _Parser.test,
}
