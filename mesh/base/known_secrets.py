"""The table of known secrets: names of files, paths in the home folder, agents' logins and forms of tokens.

Everything that keeps secrets back reads this table, and may add guesses of its own. A new row needs no other change;
``tests/unit/mesh/base/test_known_secrets.py`` passes it through every user. The hook loads this module, so it imports
nothing at its start.
"""

FILE_NAMES = (
    "*.env", ".env.*", ".envrc", ".dev.vars", ".dev.vars.*",
    ".netrc", "_netrc", ".npmrc", ".pypirc", ".pgpass", ".my.cnf", ".htpasswd", ".dockercfg", ".boto", ".s3cfg",
    "rclone.conf", ".vault-token", "*vault_pass*", ".terraformrc", "kubeconfig", "*.kubeconfig",
    "id_rsa", "id_dsa", "id_ecdsa", "id_ed25519", "id_rsa_*", "id_dsa_*", "id_ecdsa_*", "id_ed25519_*",
    "*.pem", "*.key", "*.p8", "*.p12", "*.pfx", "*.jks", "*.keystore", "*.kdbx", "*.ppk", "*.asc", "*.gpg", "*.ovpn",
    "*.tfvars", "*.tfvars.json", "*.tfstate*", "wallet.dat",
    "*credentials", "*credentials.json", "credentials.toml", "oauth_creds.json", "token.json", "token.txt",
    "service*account*.json", "*firebase-adminsdk*",
    "*secret*.json", "*secret*.yml", "*secret*.yaml", "*secret*.toml", "*secret*.txt", "*password*.txt",
)  # fmt: skip
"""Names of files that usually hold secrets, in any folder. They are in lower case, and ``*`` stands for any text."""
TEMPLATE_ENDINGS = (".example", ".sample", ".template", ".dist")
"""Endings of files that only show the form of such a file."""

KEY_FOLDERS = (".ssh", ".gnupg", ".aws", ".azure", ".kube", ".docker", ".password-store", ".config/gh")
"""Folders in the home that are there for keys."""
KEYS = (
    ".ssh", ".gnupg", ".aws", ".azure", ".config/gcloud", ".config/gh/hosts.yml", ".kube/config", ".docker/config.json",
    ".netrc", ".git-credentials", ".npmrc", ".pypirc", ".cargo/credentials.toml", ".password-store",
    ".claude/.credentials.json", ".codex/auth.json", "Library/Keychains", ".pgpass", ".my.cnf", ".vault-token",
)  # fmt: skip
"""The most common keys and credentials in the home. The gate also guards the folders above them against changes."""
LOGINS = (
    ".gemini/oauth_creds.json", ".gemini/mcp-oauth-tokens.json", ".gemini/.env", ".copilot/config.json",
    ".local/share/opencode/auth.json", ".local/share/opencode/mcp-auth.json", ".local/share/opencode/opencode.db",
    ".local/share/opencode/opencode.db-wal", ".pi/agent/auth.json",
    ".config/pnpm/auth.ini", ".local/share/uv/credentials", ".config/pypoetry/auth.toml", ".cargo/credentials",
    ".m2/settings-security.xml", ".gem/credentials", ".local/share/gem/credentials", ".config/composer/auth.json",
    ".config/git/credentials", ".config/hub", ".config/glab-cli", ".local/share/keyrings",
    ".cache/huggingface/token", ".cache/huggingface/stored_tokens",
    ".dockercfg", ".boto", ".s3cfg", ".config/rclone/rclone.conf", ".terraform.d/credentials.tfrc.json",
)  # fmt: skip
"""Logins of further agents and tools in the home."""
HOME_PATHS = (*KEYS, *LOGINS)

REGISTRY_SETTINGS = (
    ".yarnrc", ".yarnrc.yml", ".bunfig.toml", ".config/pnpm/rc", "Library/Preferences/pnpm/rc", ".condarc",
    ".config/uv/uv.toml", ".config/pip/pip.conf", ".pip/pip.conf", ".config/pdm/config.toml", ".m2/settings.xml",
    ".gradle/gradle.properties", ".bundle/config", ".nuget/NuGet/NuGet.Config",
)  # fmt: skip
"""Settings in the home that often hold the login of a registry. A sandbox never shows them."""
TOOL_SETTINGS = (
    ".cargo/config", ".cargo/config.toml", ".config/go/env", ".gradle/init.gradle", ".gradle/init.gradle.kts", ".gemrc",
    ".config/mise/config.toml",
)  # fmt: skip
"""Settings in the home that seldom hold a login. A sandbox shows them unless they do."""

TOKEN_FORMS = (
    r"(?:AKIA|ASIA|ABIA|ACCA)[A-Z2-7]{16}(?![A-Z0-9])",
    r"gh[pousr]_[A-Za-z0-9]{30,255}",
    r"github_pat_[A-Za-z0-9_]{22,255}",
    r"gl(?:pat|dt|rt|ptt|cbt|soat|ft|imt|agent)-[A-Za-z0-9_-]{20,255}",
    r"xox[abeoprs]-[A-Za-z0-9-]{10,255}",
    r"xapp-[0-9]-[A-Za-z0-9-]{20,255}",
    r"hooks\.slack\.com/(?:services|workflows)/[A-Za-z0-9/_-]{20,255}",
    r"discord(?:app)?\.com/api/webhooks/[0-9]{15,21}/[A-Za-z0-9_-]{30,255}",
    r"[MNO][A-Za-z0-9_-]{23,27}\.[A-Za-z0-9_-]{6}\.[A-Za-z0-9_-]{27,45}",
    r"(?:[rs]k|pk)_(?:live|test)_[A-Za-z0-9]{16,255}",
    r"whsec_[A-Za-z0-9+/=]{24,255}",
    r"AIza[A-Za-z0-9_-]{35}",
    r"ya29\.[A-Za-z0-9_-]{20,500}",
    r"GOCSPX-[A-Za-z0-9_-]{20,64}",
    r"npm_[A-Za-z0-9]{36}",
    r"pypi-AgE[A-Za-z0-9_-]{20,500}",
    r"rubygems_[a-f0-9]{40,64}",
    r"dckr_(?:pat|oat)_[A-Za-z0-9_-]{20,64}",
    r"sk-(?:ant-|proj-|svcacct-|or-v1-)?[A-Za-z0-9_-]{24,255}",
    r"hf_[A-Za-z0-9]{30,64}",
    r"SG\.[A-Za-z0-9_-]{16,32}\.[A-Za-z0-9_-]{30,64}",
    r"key-[0-9a-f]{32}",
    r"(?:AC|SK)[0-9a-f]{32}(?![0-9a-f])",
    r"do[opr]_v1_[a-f0-9]{40,80}",
    r"shp(?:at|ca|pa|ss)_[a-fA-F0-9]{32}",
    r"sq0[a-z]{3}-[A-Za-z0-9_-]{22,64}",
    r"EAAA[A-Za-z0-9_-]{60}",
    r"hv[sbr]\.[A-Za-z0-9_-]{20,255}",
    r"[A-Za-z0-9]{14}\.atlasv1\.[A-Za-z0-9_=-]{60,70}",
    r"dapi[a-f0-9]{32}",
    r"dp\.(?:pt|st|ct|sa)\.[A-Za-z0-9]{40,44}",
    r"lin_api_[A-Za-z0-9]{32,64}",
    r"ntn_[A-Za-z0-9]{40,64}",
    r"PMAK-[a-f0-9]{24}-[a-f0-9]{34}",
    r"NRAK-[A-Z0-9]{27}",
    r"[0-9]{8,10}:AA[A-Za-z0-9_-]{32,35}",
    r"AGE-SECRET-KEY-1[A-Z0-9]{58}",
    r"hmq_[a-z2-7]{16}_[A-Za-z0-9]{30,60}",
    r"hmi_[A-Za-z0-9_-]{40,4000}",
    r"hm[a-hj-pr-z]_(?=[a-z0-9_-]{0,40}[A-Z])[A-Za-z0-9_-]{32,255}",
    r"ATATT3[A-Za-z0-9_=-]{20,255}",
    r"cctl_gr_[0-9a-f]{6}_[0-9a-f]{32}",
    r"eyJ[A-Za-z0-9_-]{8,2000}\.eyJ[A-Za-z0-9_-]{8,4000}\.[A-Za-z0-9_-]{8,2000}",
    r"(?:AccountKey|SharedAccessKey|SharedAccessSignature)=[A-Za-z0-9+/=%&-]{20,400}",
    r"(?<=[?&])sig=[A-Za-z0-9%+/=]{30,200}",
    r"sbp_[a-f0-9]{40}",
    r"figd_[A-Za-z0-9_-]{36,64}",
    r"cio[A-Za-z0-9]{32}(?![A-Za-z0-9])",
    r"oy2[a-z0-9]{43}",
    r"AKC[A-Za-z0-9]{40,80}",
    r"sq[apu]_[0-9a-f]{40}",
    r"(?:CCIPAT|CCIPRJ|bkua|nfp|glsa|glc|gsk|sntry[su]|pscale_tkn|pscale_pw)_[A-Za-z0-9_+/=-]{30,255}",
    r"(?:tskey-(?:auth|api|client)|xai|pplx|pul)-[A-Za-z0-9-]{32,255}",
    r"[0-9a-f]{32}-us[0-9]{1,2}",
    r"LS0tLS1CRUdJTi[A-Za-z0-9+/]{40,255}",
    r"\$(?:2[aby]|apr1|[156y])\$[A-Za-z0-9./$=]{28,200}",
    r"pbkdf2_sha[0-9]{1,3}\$[0-9]{1,9}\$[A-Za-z0-9+/$=]{28,200}",
)
"""Regular expressions for whole tokens. Each is bounded, and matches at least 15 characters."""
ANY_TOKEN = r"(?<![A-Za-z0-9])(?=[!-~]{15})(?:" + "|".join(TOKEN_FORMS) + ")"

_NAME_PARTS: list[tuple[str, str]] = []


def is_secret_name(name: str) -> bool:
    """Check whether a file's name is one of ``FILE_NAMES``, and no template of one."""
    from fnmatch import fnmatchcase

    if not _NAME_PARTS:
        _NAME_PARTS[:] = [(max(pattern.split("*"), key=len), pattern) for pattern in FILE_NAMES]
    name = name.lower()
    if name.endswith(TEMPLATE_ENDINGS):
        return False
    # Looking for the longest plain part first saves compiling nearly all patterns.
    return any(fnmatchcase(name, pattern) for part, pattern in _NAME_PARTS if part in name)


def secret_paths(paths: list[str]) -> list[str]:
    """Select the paths whose last name looks secret. One search of all their text spares most of them the check."""
    text = "\0".join(paths).lower()
    parts = [part for part in (max(pattern.split("*"), key=len) for pattern in FILE_NAMES) if part in text]
    likely = {path for part in parts for path in paths if part in path.lower()}
    return [path for path in likely if is_secret_name(path.rpartition("/")[2])]


def is_home_secret(path: str) -> bool:
    """Check whether a path leads to a key or login of a home folder, which may be a copy at any depth."""
    path = f"/{path.lower()}/"
    if "/." not in path and "/library/" not in path:
        return False
    return any(f"/{name.lower()}/" in path for name in (*KEY_FOLDERS, *HOME_PATHS))


def holds_login(settings: bytes) -> bool:
    """Guess from the content of a tool's settings whether they hold a login."""
    import re

    without_comments = re.sub(rb"(?s)<!--.*?(-->|\Z)", b"", settings)
    words = rb"(?i)token|passw|passphrase|secret|api.?key|authoriz|bearer|://[^/\s]*@"
    return re.search(words, without_comments) is not None
