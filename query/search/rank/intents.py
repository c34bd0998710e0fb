"""Intents: the questions that newcomers ask of any project, such as how to install it.

Their answers seldom contain the question's words, but stand in conventional places, which
:mod:`query.search.rank.roles` marks.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from query.search.question import content_terms

_CHARS_MAX = 200
_OTHER_WORDS_MAX = 2
_ANY = (
    r"crate|module|framework|cli|command|steps?|instructions?|guide|locally|local|machine|computer|like|first|right|"
    r"recommended|easiest|s"
    r"|プロジェクト|ライブラリー?|フレームワーク|ツール|ソフトウェア|リポジトリー?|ドキュメント|サイト|方法|手順|必要|"
    r"项目|需要|仕方|[使知方这]"
)
_RUNTIME = r"python|node(?:\.?js)?|rustc?|go(?:lang)?|java|jdk|ruby|php|typescript|compiler|toolchain|runtime"
_SYSTEM = r"mac(?:os)?|osx|linux|windows|ubuntu|debian|fedora|pip|npm|yarn|pnpm|cargo|(?:home)?brew|conda|maven|gradle"
_TABLE = {
    "license": (
        r"licen[sc]|commercial|(?:open|closed)[- ]source|is it (?:free|mit)\b|lizenz|ライセンス|商用|许可|라이선스",
        r"licen[sc]\w*|commercial\w*|open|closed|source|free|released|distributed|published|terms|appl\w+|allowed|"
        r"product|comes?|available|covers"
        r"|mit|apache|gpl|bsd|lizenz|ライセンス|商用|利用|公開|许可证?|라이선스",
    ),
    "test": (
        r"\b(?:runs?|running|execute)\b.*\btests?\b|\btests?\b.*\b(?:run|executed)\b|\btest "
        r"(?:suite|runner|it|this|the project|my changes?)\b"
        r"|\b(?:it|project) tested|テスト.*(?:実行|走)|运行测试",
        r"run\w*|build|execute\w*|tests?|tested|unit|suite|whole|full|changes?|contribut\w+|テスト|実行|走|运行|测试",
    ),
    "requirements": (
        rf"\bmsrv|requirements|prerequisites|\b(?:{_RUNTIME})\b.*\bversion|\bversions? of "
        rf"(?:{_RUNTIME})\b|\b(?:minimum|oldest) (?:\w+ )?(?:{_RUNTIME})\b"
        r"|\bversions?\b.*\b(?:support|requir|need)|(?:support|requir|minimum).*\bversion|(?:必要|対応|サポート|node)"
        r".*バージョン|バージョン.*(?:必要|対応|サポート)"
        rf"|\b(?:which|what) (?:{_RUNTIME})\b|\b(?:support|need|require|work with|run on)s? (?:{_RUNTIME}) v?\d"
        r"|動作環境|前提条件|(?:システム|動作)要件|版本要求",
        rf"{_RUNTIME}|msrv|requir\w+|prerequisites|versions?|support\w*|minim\w+|oldest|lowest|least|needed|"
        r"compatible|runs?|build|compile"
        r"|v?\d+|officially|still|バージョン|対応|サポート|動作?|実行|環境|前提|条件|最低|以上|システム|版本|要[件求]?",
    ),
    "install": (
        r"\binstal|\bdownload|\badd\b.*\b(?:project|dependency|dependencies|app|cargo)\b|\bset ?up\b|\bset "
        r"(?:it|this) up"
        r"|\b(?:get|depend on) it\b|インストール|セットアップ|導入|安装|설치",
        rf"instal\w*|download|add|depend\w*|toml|binary|latest|{_SYSTEM}|インストール|セットアップ|導入|安装|설치",
    ),
    "uninstall": (
        r"\buninstal|\b(?:remove|delete) it\b|アンインストール",
        rf"uninstal\w*|remove|delete|completely|{_SYSTEM}|アンインストール",
    ),
    "upgrade": (
        r"\bupgrad|\bupdate (?:it|to)\b|アップグレード|バージョンアップ",
        rf"upgrad\w+|update|latest|newe(?:r|st)|version|release|{_SYSTEM}|アップグレード|バージョンアップ|最新版?",
    ),
    "start": (
        r"\bget(?:ting)? started|\bquick ?start|\bhello world|\b(?:minimal|simple|basic) (?:example|usage)|\bhow "
        r"(?:do i|to) (?:start|begin|use)\b"
        r"|始め|使い方|最初に|はじめ|入門|入门",
        r"start\w*|begin|quick\w*|hello|world|minimal|simple|basic|example|usage|始|最初|入門|入门",
    ),
    "contribute": (
        r"\bcontribut|\b(?:submit|send|open)\b.*\b(?:pull request|patch|pr)\b|\bhelp out|\bget involved"
        r"|貢献|コントリビュ|(?:翻訳|開発).*(?:参加|協力|手伝)|贡献|기여",
        r"contribut\w+|submit|send|open|pull|request|patch|pr|guidelines?|start\w*|changes?|fix|help|accept\w*|"
        r"welcome|become|involved"
        r"|貢献|コントリビュー(?:ト|ション)|開発|翻訳|参加|協力|手伝|贡献|기여",
    ),
    "build": (
        r"\b(?:build|compile)\b.*\b(?:it|this|project|sources?)\b|^how (?:do i|to) (?:build|compile)\b",
        rf"build|compile|sources?|{_SYSTEM}",
    ),
    "security": (
        r"\breport.*\b(?:security|vulnerab)|脆弱性.*報告",
        r"report\w*|security|vulnerab\w+|issues?|bugs?|problems?|脆弱性|報告",
    ),
    "bugs": (
        r"\b(?:report|file|open) (?:an? )?(?:bug|issue)|(?:バグ|不具合).*報告",
        r"report|file|open|found|bugs?|issues?|バグ|不具合|報告",
    ),
    "help": (r"\bget (?:help|support)|\bask (?:for help|(?:a )?questions?)", r"help|support|ask|questions?"),
    "version": (
        r"\b(?:current|latest|newest) (?:version|release)|\bversion is (?:it|this)|最新.*バージョン",
        r"current|latest|newest|version|release|最新|バージョン",
    ),
    "features": (r"\b(?:main|key) features|^what features|特[徴長]", r"main|key|features|offers?|主|特[徴長]"),
    "develop": (
        r"\bdev(?:elopment)? (?:environment|setup)|開発環境",
        r"dev|development|environment|contribut\w+|開発環境|構築",
    ),
    "about": (
        r"^what(?: is|'s| are| exactly| does| problems?| kind| can)|\b(?:about|overview|purpose|describe|summary)\b"
        r"|\bwhat it (?:is|does)|^why .*\b(?:use|want)\b|^who is .* "
        r"for|について|とは|って(?:何|なに)|何(?:です|を|が)|どんな|概要|是什么|什么是",
        r"problems?|solves?|good|useful|short|nutshell|概要",
    ),
}
"""For each intent: a pattern that its questions contain, and the words that they may consist of."""
_VAGUE = frozenset({"about", "start", "build", "version", "features", "uninstall", "upgrade"})
"""Intents whose patterns also occur in all sorts of other questions."""
_TRIGGERS = {name: re.compile(trigger, re.ASCII) for name, (trigger, _) in _TABLE.items()}
_ANY_TRIGGER = re.compile(f"[^a-z](?:{'|'.join(trigger for trigger, _ in _TABLE.values())})", re.ASCII | re.MULTILINE)
"""All patterns, tried only at the starts of words: a fast way to rule out most English questions."""
_QUALIFIER = re.compile(rf"\b(?:{_RUNTIME}|{_SYSTEM}|pull request)\b", re.ASCII)


class Intent(NamedTuple):
    """A recognised intent.

    Attributes:
        name: Its name, which is that of the role that answers it.
        is_whole: The question asks nothing else.
        qualifiers: Systems and languages that the question names.
    """

    name: str
    is_whole: bool
    qualifiers: tuple[str, ...]


def intent_of(text: str, names: frozenset[str]) -> Intent | None:
    """Recognise the intent of a question, given in normal form; ``names`` are the lower-case words that mean the
    project.
    """
    if len(text) > _CHARS_MAX:
        return None
    text = " ".join(text.lower().replace("\u2019", "'").split())
    asked = " ".join("it" if word.rstrip("?") in names else word for word in text.split())
    if asked.isascii() and not _ANY_TRIGGER.search(f"\n{asked}"):
        return None
    found = []
    for name in [name for name, trigger in _TRIGGERS.items() if trigger.search(asked)]:
        rest = re.sub(
            rf"(?:(?<![a-z])|(?![a-z]))(?:{_TABLE[name][1]}|{_ANY})(?:(?<![a-z])|(?![a-z]))", " ", text, flags=re.ASCII
        )
        others = [
            term for term in content_terms(rest) if term.word not in names and term.word != "js" and not term.is_framing
        ]
        if name == "about" and not _is_about_project(text, names):
            continue
        if not others or (name not in _VAGUE and sum(term.weight for term in others) <= _OTHER_WORDS_MAX):
            found.append(Intent(name, not others, tuple(_QUALIFIER.findall(text))))
    return max(found, key=lambda intent: intent.is_whole, default=None)


def _is_about_project(text: str, names: frozenset[str]) -> bool:
    """Tell "what is this project?" from "what is a service?" and "what is new in it?", whose words also only frame."""
    words = set(re.findall(r"[a-z0-9]+", text))
    is_named = (
        bool(words & {*names, "it", "this", "project", "repository", "repo", "library", "overview"})
        or not text.isascii()
    )
    return is_named and not words & {"new", "different", "setup"}
