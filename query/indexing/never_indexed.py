"""Path rules of the indexer: names that are never indexed because they may hold secrets.

Paths are normalised first (case, width, hidden characters, trailing dots), so that a look-alike of a denied name is
denied too. Words such as ``secrets`` or ``token`` deny only data files; ``docs/secrets.md`` is documentation.
"""

from __future__ import annotations

import fnmatch
import re
import unicodedata

from mesh.base.known_secrets import FILE_NAMES, is_home_secret

PATH_BYTES_MAX = 1_024
"""Bytes of a file's path; a file with a longer one is not indexed."""

_DATA_EXTENSIONS = frozenset(
    ("", ".json", ".yaml", ".yml", ".toml", ".ini", ".cfg", ".txt", ".text", ".csv", ".xml", ".properties")
)

_FOLDERS = """
.git .gcloud .terraform .vagrant .claude .claudectl .codex .cursor
.aider* .gemini .idea .vscode node_modules vendor third_party target dist build .venv __pycache__ .tox .cache secrets
credentials private keys certs backups dumps .ipynb_checkpoints .secrets .specstory
"""
_NAMES = """
.env* .yarnrc* pip.conf id_rsa* id_dsa* id_ecdsa* id_ed25519* known_hosts authorized_keys *.crt *.cer *.der *.p7b *.age
*.mobileprovision kubeconfig* *.tfvars* *.tfplan google-services.json *.sqlite* *.db *.db-* *.mdb *.dump *.sql.gz *.bak
*.rdb *.har *.pcap* *.log *.jsonl *.session .*_history wp-config.php local_settings.py appsettings.*.json *.yml.enc
.sops.y*ml auth.json *.parquet *.pkl *.npz core.[0-9]* *.hprof .secrets.baseline transcript.md *-transcript.md
claude.local.md agents.local.md
"""
"""Names besides the known secrets. Outsiders read an index, so it also leaves out templates, logs and databases."""
_DATA_NAMES = """
secret* secrets* credential* token* cookies* *transcript* *[-_.]secret.* *[-_.]secrets.* *[-_.]token.* *[-_.]credentials.* creds.*
key.* keys.* *apikey* *api[-_]key* *private[-_]key* *access[-_]key* *license[-_]key* *recovery[-_]code* *backup[-_]code*
mnemonic.* *seed[-_]phrase* wallet.* pass.* pw.* pwd.* passwd.* logins.* env.* *.env.* *.log.* *.pem.* *.key.*
"""  # noqa: E501
_DOCS_FOLDERS = frozenset(("doc", "docs"))
"""Folders in whose subfolders a text file that is named after passwords is a page about them; elsewhere it counts as a
list of them.
"""

_HIDDEN = re.compile(
    "[\u00ad\u034f\u061c\u115f\u1160\u17b4\u17b5\u180b-\u180f\u200b-\u200f\u202a-\u202e\u2060-\u206f\ufe00-\ufe0f"
    "\ufeff]"
)


def _one_of(patterns: str) -> re.Pattern[str]:
    return re.compile("|".join(fnmatch.translate(pattern) for pattern in patterns.split()))


_FOLDER_RULE = _one_of(_FOLDERS)
_NAME_RULE = _one_of(_NAMES + " ".join(name for name in FILE_NAMES if not name.endswith(".txt")))
_TEXT_RULE = _one_of(" ".join(name for name in FILE_NAMES if name.endswith(".txt")))
_DATA_RULE = _one_of(_DATA_NAMES)


def path_text_untrusted(raw: bytes) -> str | None:
    """Decode and validate a path from a git tree.

    Args:
        raw: Any bytes; a hostile repository can choose them.

    Returns:
        The path. None if it is too long, not UTF-8, or contains control characters or an empty, ``.`` or ``..`` part.
    """
    if not 0 < len(raw) <= PATH_BYTES_MAX:
        return None
    try:
        text = raw.decode()
    except UnicodeDecodeError:
        return None
    if not text.isprintable() and any(unicodedata.category(c) in ("Cc", "Zl", "Zp") for c in text):
        return None
    return None if any(part in ("", ".", "..") for part in text.split("/")) else text


def is_denied(path: str) -> bool:
    """Return whether a path is excluded from every index, whatever the file contains.

    Args:
        path: A path from :func:`path_text_untrusted`.
    """
    parts = [_folded(part) for part in path.split("/")]
    if any(part in ("", ".", "..") for part in parts):
        return True
    name = parts[-1]
    if any(_FOLDER_RULE.match(part) or _NAME_RULE.match(part) for part in parts[:-1]):
        return True
    if _FOLDER_RULE.match(name) or _NAME_RULE.match(name) or is_home_secret("/".join(parts)):
        return True
    if _extension(name) not in _DATA_EXTENSIONS:
        return False
    if _DATA_RULE.match(name):
        return True
    return ("password" in name or bool(_TEXT_RULE.match(name))) and _DOCS_FOLDERS.isdisjoint(parts[:-2])


def _folded(part: str) -> str:
    """Normalise one part of a path for comparison: width, case, hidden characters, trailing dots and blanks."""
    text = unicodedata.normalize("NFKC", part).casefold()
    text = _HIDDEN.sub("", unicodedata.normalize("NFKC", text))
    return text.rstrip(". ") or part.strip(". ")


def _extension(name: str) -> str:
    at = name.rfind(".")
    return name[at:] if at > 0 else ""
