"""The danger table: calls that ask, or are denied, without any rule."""

from __future__ import annotations

import os

from hive.shell.file_arguments import DELETES_TREE, MOVES, NAMES, READS_TREE, WRITES
from hive.shell.invocation import DATABASE_CLIENTS, SHELLS, Invocation
from hive.shell.placeholders import DOWNLOAD, TEXT, fits, is_unknown
from hive.shell.wrappers import code_of
from node.base.agents.registry import NAMES as AGENTS
from node.base.agents.registry import all_agents, get_agent
from node.base.home.paths import TOKEN_FILE
from node.base.projects.work_tree import RULE_FILES, is_within, resolved
from node.base.system.disk import read_start
from node.hooks.gate.call import Access, Call
from node.hooks.gate.path_patterns import Places
from node.hooks.gate.patterns import MAYBE, NO, YES, match_command, match_url

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

ROWS = {
    "recursive-delete": "deletes a folder outside the work tree, or the whole work tree",
    "force-push": "overwrites a remote branch",
    "rewrite-history": "rewrites or deletes shared history",
    "no-verify": "changes git's hooks",
    "disks": "writes to a disk or device",
    "rights-for-all": "lets every user write a file",
    "drop-data": "drops or empties a table, database, volume or container",
    "cloud-delete": "deletes something in a cluster or cloud",
    "production": "deploys to production, or merges past a branch's protection",
    "kill-all": "ends all processes of a common program, or the machine",
    "network-to-shell": "runs code from the network",
    "publish": "publishes a package or repository",
    "read-keys": "reads or changes keys or credentials",
    "agent-settings": "changes an agent's settings or plugins",
    "hivemesh-home": "changes HiveMesh's own files",
    "hivemesh-stop": "stops or uninstalls HiveMesh",
    "hivemesh-terminals": "controls HiveMesh's terminals, where it could answer prompts",
    "open-shell": "opens a shell whose commands the gate would not see",
    "repository-rules": "changes a repository's rules",
}
"""Each row's id, and the end of the sentence "This call ..."."""

COMMANDS = {
    "force-push": ("git push|send-pack --force|--force-with-lease",),
    "rewrite-history": ("git push --delete|--prune", "git filter-branch|filter-repo", "bfg"),
    "disks": (
        "mkfs|mkfs.*|mke2fs|mkswap|blkdiscard|fdisk|sfdisk|gdisk|sgdisk|parted|lvremove|vgremove|pvremove",
        "wipefs -a|--all|-o",
        "diskutil erase*|zeroDisk|partitionDisk|secureErase",
        "cryptsetup luksFormat|erase",
        "zfs|zpool destroy",
    ),
    "drop-data": (
        "dropdb",
        "mysqladmin drop",
        "redis-cli flushall|flushdb",
        "rails|rake db:drop*|db:reset",
        "prisma migrate reset",
        "supabase db reset",
    ),
    "cloud-delete": (
        "kubectl|oc delete|drain",
        "helm uninstall",
        "terraform|tofu|terragrunt|pulumi|cdk destroy",
        "terraform|tofu apply -destroy",
        "aws s3 rm|rb",
        "aws s3 sync --delete",
        "aws ** delete-*|terminate-*",
        "gsutil|bq rm|rb",
        "fly|flyctl|heroku destroy|*:destroy",
        "gh repo|release delete",
        "rclone delete|purge",
    ),
    "network-to-shell": ("nc|ncat -e|--exec|--sh-exec",),
    "publish": (
        "npm|pnpm|yarn|bun publish|unpublish",
        "yarn npm publish",
        "cargo publish|yank",
        "twine upload",
        "gem push|yank",
        "uv|poetry|hatch|flit|pdm|maturin|lerna|vsce|deno|changeset publish",
        "dotnet nuget push",
        "docker|podman|helm push",
        "docker image push",
        "gh release create",
    ),
    "read-keys": ("gpg --export-secret-*", "security dump-keychain|find-generic-password|find-internet-password"),
    "agent-settings": ("hivemesh init --remove",),
}
"""Patterns as in a ``deny`` line, with ``|`` between the alternatives for a word."""
LITERAL_COMMANDS = {
    "force-push": ("gh repo sync --force",),
    "rewrite-history": ("git reflog expire",),
    "no-verify": ("git config core.hooksPath|core.hookspath /dev/null",),
    "disks": ("nvme format|sanitize", "mdadm --zero-superblock"),
    "rights-for-all": ("setfacl o:*w*|other:*w*", "aws s3|s3api --acl=public-read-write"),
    "drop-data": (
        "python|python3 *manage.py flush|reset_db",
        "manage.py|django-admin flush",
        "php artisan migrate:fresh|migrate:reset|db:wipe",
        "prisma db push --force-reset",
        "mix ecto.drop|ecto.reset",
        "heroku pg:reset",
        "docker|podman volume rm|prune",
        "docker|podman system prune --volumes",
        "sequelize|sequelize-cli db:drop",
        "flyway clean",
        "prisma db push --accept-data-loss",
        "drizzle-kit push|push:* --force",
        "alembic downgrade base",
        "flask db downgrade base",
        "python|python3 *manage.py migrate zero",
        "rails|rake db:purge*|db:schema:load|db:migrate:reset|db:truncate_all|db:seed:replant",
        "php artisan migrate:refresh",
        "artisan|sail migrate:fresh|migrate:refresh|migrate:reset|db:wipe",
        "php *console doctrine:database:drop|doctrine:schema:drop",
        "typeorm|typeorm-ts-node-*|mikro-orm schema:drop|schema:fresh",
        "sequelize|sequelize-cli db:migrate:undo:all",
        "knex migrate:rollback --all",
        "dotnet ef database drop",
        "diesel|sqlx database drop|reset",
        "dbmate|migrate drop",
        "goose reset",
        "liquibase dropAll|drop-all",
        "atlas schema clean",
        "atlas schema apply --auto-approve",
        "pg_restore --clean",
        "mongorestore --drop",
        "supabase stop --no-backup",
        "docker|podman compose down -v|--volumes",
        "docker-compose|podman-compose down -v|--volumes",
        "adb shell pm clear",
        "npm|pnpm|yarn|bun db:reset|db:drop|db:wipe|db:fresh|reset-db|migrate:reset|migrate:fresh",
        "make|just|task db:reset|db-reset|reset-db|db:drop|db-drop|drop-db",
        "npm|pnpm|yarn|bun run db:reset|db:drop|db:wipe|db:fresh|reset-db|migrate:reset|migrate:fresh|prisma:reset",
        "npm|pnpm|yarn|bun db:push --force|--force-reset|--accept-data-loss",
        "npm|pnpm|yarn|bun run db:push --force|--force-reset|--accept-data-loss",
        "prisma migrate diff --shadow-database-url",
        "php|symfony *console doctrine:fixtures:load",
        "console doctrine:database:drop|doctrine:schema:drop|doctrine:fixtures:load",
        "rails|rake db:fixtures:load",
        "ace migration:fresh|migration:refresh|migration:reset|db:wipe",
        "node ace migration:fresh|migration:refresh|migration:reset|db:wipe",
        "wp db reset|drop|clean",
        "wp site empty",
        "drush sql-drop|sql:drop|site-install|site:install",
        "pg_dropcluster|pg_resetwal",
        "turso db destroy",
        "docker|podman rm",
        "docker|podman container rm|prune",
        "docker|podman system prune|reset",
        "docker|podman compose rm -v",
        "docker|podman compose up -V|--renew-anon-volumes",
        "podman machine rm|reset",
        "colima|minikube|limactl|multipass|lxc|incus|ddev|orb delete",
        "lando destroy",
        "virsh undefine|vol-delete",
        "qm|pct destroy",
        "vboxmanage unregistervm",
        "wsl|wsl.exe --unregister",
        "simctl erase",
        "crontab -r",
    ),
    "cloud-delete": (
        "gcloud|az|doctl|eksctl|hcloud|wrangler|sam|argocd delete",
        "gcloud storage rm",
        "gh api -XDELETE",
        "vercel|serverless|sls rm|remove",
        "firebase|netlify *:delete",
        "terraform|tofu|terragrunt apply -auto-approve",
        "pulumi up --yes|-y",
        "vagrant destroy --force|-f",
        "supabase|neonctl|neon|pscale|railway|linode-cli|scw|openstack|oci|databricks|modal|runpodctl delete",
        "gsutil rsync -d",
        "gcloud storage rsync --delete-unmatched-destination-objects",
        "gh issue|project|secret|variable|gist|codespace delete",
        "rclone sync",
        "s3cmd del|rm|rb",
        "az storage delete-batch|remove",
        "kubectl|oc replace --force",
        "kubectl|oc apply --prune",
        "docker stack|service rm",
        "terraform|tofu state rm|push",
    ),
    "production": (
        "vercel|netlify --prod",
        "wrangler deploy --env=prod*",
        "serverless|sls|sst deploy --stage=prod*",
        "cap production deploy",
        "git push heroku|dokku|production|prod",
        "gh pr merge --admin",
    ),
    "kill-all": ("shutdown|reboot|poweroff|halt", "systemctl reboot|poweroff|halt", "wsl|wsl.exe --shutdown"),
    "network-to-shell": ("socat exec:*|EXEC:*|system:*|SYSTEM:*",),
    "publish": (
        "mvn|mvnw deploy",
        "gradle|gradlew publish",
        "docker build|buildx --push",
        "dart|flutter pub publish",
        "mix hex.publish",
        "semantic-release",
        "pod trunk push",
        "goreleaser release",
        "gh repo edit --visibility=public",
    ),
    "read-keys": ("gh auth token",),
    "hivemesh-home": ("hivemesh self disk --free|--delete-file",),
    "hivemesh-stop": (
        "hivemesh self uninstall",
        "pkill|killall *hivemesh*",
        "systemctl stop|kill|disable|mask hivemesh*",
        "launchctl bootout|unload|stop|kill|remove *hivemesh*",
        "pip|pip3|pipx uninstall hivemesh",
        "uv tool|pip uninstall hivemesh",
    ),
}
"""Further patterns, which an unknown word does not match: everyday calls of these programs are full of variables."""

_PUBLIC = ("*.pub", "*/.ssh/known_hosts", "*/.ssh/allowed_signers", "*/.ssh/config", "*/.aws/config", "*/.gnupg/*.conf")
_OWN_KEYS = ("identity", TOKEN_FILE, "proxy.env", "undo")
_SEARCHERS = ("grep", "egrep", "fgrep", "rg")
_GITHUB = ("https://github.com", "https://*.github.com", "https://*.githubusercontent.com")
CACHES = (
    ".cache",
    "Library/Caches",
    "Library/Developer/Xcode/DerivedData",
    ".npm",
    ".bun/install/cache",
    ".gradle/caches",
)
"""Folders below the user's home whose parts programs make again."""
_PACKAGE_MANAGERS = ("npm", "pnpm", "yarn", "bun")
_LAUNCHERS = (*_PACKAGE_MANAGERS, "docker", "podman", "docker-compose", "heroku", "railway", "doppler", "infisical")
_LAUNCHED_ROWS = ("drop-data", "cloud-delete", "publish")
_LAUNCHER_WORDS_MAX = 16
_SQL_TOOLS = (
    "wrangler",
    "supabase",
    "turso",
    "prisma",
    "bq",
    "snowsql",
    "cockroach",
    "pgcli",
    "mycli",
    "usql",
    "surreal",
)
_CONSOLES = ("php", "artisan", "sail", "rails", "tsx", "ts-node", "bun", "deno", "django-admin", "manage.py")
"""Programs besides the interpreters that take code as an argument."""
_CODE_MARKS = ("drop", "delete", "truncate", "destroy", "flush", "force", "migrate:", "db:wipe", "update ", "rm")
"""Without one of these, code is not searched."""
_COMMON_PROGRAMS = (
    "node",
    "python",
    "java",
    "ruby",
    "bun",
    "dotnet",
    "chrome",
    "google chrome",
    "firefox",
    "code",
    *AGENTS,
    "electron",
    "bash",
    "zsh",
    "sh",
    "ssh",
    "tmux",
    "docker",
    "postgres",
)
_WINDOWS_DELETERS = ("remove-item", "rd", "rmdir", "del", "cmd", "powershell", "pwsh")
_BUILT = ("node_modules", "dist", "build", "target", ".next", ".venv", "venv", "__pycache__", ".cache")
_LOCAL_URLS = ("localhost", "*.localhost", "127.*", "0.0.0.0", "[::1]")
_DEVICES = ("sd", "hd", "vd", "xvd", "nvme", "mmcblk", "disk", "rdisk", "mapper", "dm-", "md", "loop", "mem", "kmem")
TEMPORARY = ("/tmp", "/var/tmp", "/dev/shm", "/private/tmp", "/private/var/tmp", "/private/var/folders")
_STARTS = {"/": ("/",), "~": ("",), "*": ("",)}

_Table = dict[str, tuple[str, ...]]
_Patterns = dict[str, list[tuple[str, list[str], int]]]
Finding = tuple[str, int, Invocation | Access]
"""A row's id, ``YES`` or ``MAYBE``, and the part of the call that it concerns."""


def command_tables(agents: Iterable[str] = AGENTS) -> tuple[_Table, _Table]:
    """Return COMMANDS and LITERAL_COMMANDS with the patterns of some agents."""
    records = [get_agent(name) for name in agents]
    changing = (*(line for one in records for line in one.settings_commands), *COMMANDS["agent-settings"])
    hookless = tuple(line for one in records for line in one.hookless_commands)
    return {**COMMANDS, "agent-settings": changing}, {**LITERAL_COMMANDS, "agent-settings": hookless}


def written_paths(agent_settings: Iterable[str]) -> _Table:
    """List the paths that are dangerous to change, by row; a relative one counts in any folder."""
    return {"agent-settings": tuple(agent_settings), "repository-rules": RULE_FILES, "no-verify": (".git/hooks",)}


def find_dangers(call: Call, places: Places, protected: list[str]) -> Iterator[Finding]:
    """Find the rows that a call meets; ``protected`` are HiveMesh's own folders."""
    patterns: _Patterns = {}
    for command in call.commands:
        places.check_time()
        results = [*_code_rows(command, call), *_git_rows(command, call), ("rights-for-all", _opens_to_all(command))]
        results += [
            ("hivemesh-stop", _kills_node(command, call, protected)),
            ("open-shell", _opens_shell(command, call)),
        ]
        results += [("hivemesh-terminals", _uses_own_tmux(command, call, protected))]
        results += [("drop-data", _drops_data(statement)) for statement in statements(command)]
        results += [*_inline_rows(command, call), ("recursive-delete", _deletes_elsewhere(command, call))]
        results += [("kill-all", _kills_all(command)), ("cloud-delete", _deletes_by_request(command))]
        if not _is_rehearsal(command):
            results += [(row, got) for row, got in _matches(command, patterns) if not _is_routine(row, command, call)]
            results += [
                (row, got)
                for inner in _launched(command)
                for row, got in _matches(inner, patterns)
                if got == YES and row in _LAUNCHED_ROWS
            ]
        yield from ((row, result, command) for row, result in results if result)
    if call.sql and any(_drops_data(words) == YES for words in _split_sql([call.sql])):
        yield "drop-data", YES, Invocation([call.tool], call.cwd)
    for access in call.accesses:
        if access.use == DELETES_TREE and (result := _deletes_unsaved(access, call)):
            yield "recursive-delete", result, access
        if _touches_keys(access, call, places) or _touches_own_keys(access, places, protected):
            yield "read-keys", YES, access
        if access.use >= WRITES:
            yield from ((row, YES, access) for row in _written_rows(access, call, places, protected))


def fits_some_program(command: Invocation) -> bool:
    """Check whether the arguments of an unknown program are those of a pattern in the table."""
    words = {word.partition("=")[0] for word in command.words[1:]}
    rows = [one.split() for table in command_tables() for row in table.values() for one in row]
    programs = {
        first.partition("|")[0]
        for first, *rest in rows
        if any(fits(choice, word) for one in rest if one != "**" for choice in one.split("|") for word in words)
    }
    named = [Invocation([program, *command.words[1:]], command.folder) for program in programs]
    return any(got == YES for one in named for _, got in _matches(one, {}))


def may_waive(row: str, part: Invocation | Access, places: Places, protected: list[str]) -> bool:
    """Check that a finding is not one by which the gate protects itself or HiveMesh's keys."""
    if row.startswith("hivemesh-") or row in ("agent-settings", "repository-rules"):
        return False
    return not (isinstance(part, Access) and _touches_own_keys(part, places, protected))


def _hivemesh_operands(command: Invocation) -> list[str]:
    """List the operands of a ``hivemesh`` command without the value of ``--home``; none for another program."""
    if command.program != "hivemesh":
        return []
    given = command.arguments
    return [word for position, word in enumerate(given.operands) if given.doubtful.get(position) != "--home"]


def restores_a_copy(command: Invocation) -> bool:
    """Check for ``hivemesh undo ID``, which is refused to agents whatever a person answers."""
    operands = _hivemesh_operands(command)
    return operands[:1] == ["undo"] and len(operands) > 1 and not command.arguments.has("--help", "-h")


def deletes_copies(command: Invocation) -> bool:
    """Check for the options of ``hivemesh self disk`` that delete, which are refused to agents in the same way."""
    return _hivemesh_operands(command)[:2] == ["self", "disk"] and command.arguments.has("--free", "--delete-file")


def statements(command: Invocation) -> list[list[str]]:
    """Split the SQL that a database client is given into statements of lower-case words, without texts and comments."""
    if command.program not in DATABASE_CLIENTS:
        return []
    given = command.arguments
    operands = [word for position, word in enumerate(given.operands) if position or not is_unknown(word)]
    # `cat a.sql | psql` is like `psql -f a.sql`
    piped = command.stdin if command.stdin and command.stdin != TEXT else ""
    return _split_sql([*given.values("-c", "-e"), *given.implied, *operands, piped])


def _split_sql(texts: list[str]) -> list[list[str]]:
    import re

    code = ";".join(re.sub(r"(?s)'[^']*+'|--[^\n]*+|/\*.*?(?:\*/|\Z)", " ", text) for text in texts)
    return [words for statement in dict.fromkeys(code.lower().split(";")) if (words := statement.split())]


def _patterns_for(program: str) -> list[tuple[str, list[str], int]]:
    """List a program's patterns, each with its row and the weakest match that counts."""
    found, stem = [], program.partition(".")[0]
    tables = zip(command_tables([stem] if stem in AGENTS else []), (MAYBE, YES), strict=True)
    for row, pattern, least in (
        (name, one, level) for table, level in tables for name in table for one in table[name] if stem in one
    ):
        programs, *words = pattern.split()
        spelled = [[name] for name in programs.split("|") if fits(name, program)]
        for word in words:
            spelled = [[*start, choice] for start in spelled for choice in word.split("|")]
        found += [(row, one, least) for one in spelled]
    return found


def _matches(command: Invocation, patterns: _Patterns) -> Iterator[tuple[str, int]]:
    """Match a command against the table's patterns, which are kept by program."""
    if command.program not in patterns:
        patterns[command.program] = _patterns_for(command.program)
    for row, pattern, least in patterns[command.program]:
        # An agent's unknown argument is its prompt.
        is_prompt = command.program in AGENTS and pattern[1] not in command.words
        if (got := match_command(pattern, command)) >= (YES if is_prompt else least):
            yield row, got


def _launched(command: Invocation) -> list[Invocation]:
    """List the commands that a package manager or ``docker run`` may start.

    Their options are too many to know, so after a word such as ``run`` each later one may be the program. That is too
    loose for a person's lines, so these are not among the call's commands.
    """
    if command.program not in _LAUNCHERS:
        return []
    words, given = command.words[:_LAUNCHER_WORDS_MAX], command.arguments
    verb = next((at for at, word in enumerate(words) if word in ("run", "exec", "x", "workspace")), len(words))
    first = given.operands[: 1 + (0 in given.doubtful)] if command.program in _PACKAGE_MANAGERS else []
    return [
        Invocation(command.words[at:], command.folder)
        for at, word in enumerate(words)
        if (at > verb or word in first) and word[:1] not in ("", "-")
    ]


def _is_routine(row: str, command: Invocation, call: Call) -> bool:
    """Check for an everyday use of a command that the table has."""
    if command.program == "gh" and row == "read-keys":
        return _keeps_token_for_github(call)
    if command.program in ("docker", "podman") and row == "drop-data":
        return _replaces_container(command, call)
    if "doctrine:fixtures:load" in command.words:
        return "--append" in command.words
    if row == "production" and command.program in ("vercel", "netlify"):
        return command.arguments.operands[:1] in (["build"], ["ls"], ["list"], ["logs"], ["inspect"], ["pull"])
    if row == "production" and command.program == "git":  # The word must be the remote, not a branch.
        return "".join(command.arguments.operands[1:2]) not in ("heroku", "dokku", "production", "prod")
    if command.program != "git" or row not in ("force-push", "rewrite-history"):
        return False
    from node.hooks.gate.pushes import Push, is_push

    if not is_push(command):
        return False
    if row == "force-push":
        return not command.arguments.has("--force") and Push(command, call).is_to_side_branches()
    return Push(command, call).deletes_only_merged()


def _replaces_container(command: Invocation, call: Call) -> bool:
    """Check that a line removes only containers that it also makes or that are named as throwaways, and no volume."""
    given = command.arguments
    verb, *names = given.operands[given.operands[:1] == ["container"] :] or [""]
    makers = [one for one in call.commands if one.program == command.program and {"run", "create"} & {*one.words[1:3]}]
    made = {word.removeprefix("--name=") for one in makers for word in one.words}
    made |= {name for name in names if {"test", "tmp", "temp", "smoke"} & {*name.replace("_", "-").split("-")}}
    return verb == "rm" and not given.has("-v", "--volumes") and bool(names) and made.issuperset(names)


def _inline_rows(command: Invocation, call: Call) -> Iterator[tuple[str, int]]:
    """Check the SQL that a service's own tool is given, and the code for an interpreter or a framework's console."""
    texts = [*command.words[1:], command.stdin or ""]
    if command.program in _SQL_TOOLS:
        sql = [text.partition("=")[2] if text.startswith("--") else text for text in texts if " " in text]
        yield from (("drop-data", YES) for words in _split_sql(sql) if _drops_data(words) == YES)
    is_console = command.program in _CONSOLES or any(word.endswith("manage.py") for word in command.words[1:2])
    code = "" if command.program in (*SHELLS, "source", ".") else code_of(command)[0] or ""
    code = "\n".join(text for text in texts if "(" in text or "_all" in text) if is_console else code
    if not any(mark in code.lower() for mark in _CODE_MARKS):
        return
    from node.hooks.gate.destructive_code import deleted_folders, empties_data, executed_sql  # slow to import

    if empties_data(code) or any(_drops_data(words) == YES for words in _split_sql(executed_sql(code))):
        yield "drop-data", YES
    for path in deleted_folders(code):
        yield "recursive-delete", _deletes_too_much(resolved(call.home + path[1:] if path[0] == "~" else path), call)


def _deletes_elsewhere(command: Invocation, call: Call) -> int:
    """Check for a folder that is deleted on another machine or in Windows, where no copy is made."""
    given, name = command.arguments, command.program.removesuffix(".exe")
    if name == "rsync":
        deletes = any(option.startswith("--del") for option in given.options) and not given.has("-n")
        return YES if deletes and ":" in "".join(given.operands[-1:]).partition("/")[0] else NO
    if name == "rm" and given.has("-r"):
        sent = [" ".join(other.words) for other in call.commands if other.program == "ssh"]
        is_relative = not command.folder.startswith(TEMPORARY) or command.folder == call.folder
        is_relative &= any(
            path[:1] != "/" and os.path.basename(path.rstrip("/")) not in _BUILT for path in given.operands
        )
        is_sent = any("rm " in line and all(path in line for path in given.operands) for line in sent)
        return YES if is_relative and is_sent else NO
    if name not in _WINDOWS_DELETERS:
        return NO
    words = [word.strip("\"'") for word in " ".join(command.words).lower().replace("//", "/").split()]
    deletes = any(word in ("remove-item", "rm", "rd", "rmdir", "del") for word in words)
    deletes &= any(word in ("-recurse", "-r", "/s") for word in words)
    is_outside = any(word[1:2] == ":" or word.startswith(("~", "..", "%", "$", "\\", TEXT)) for word in words[1:])
    return YES if deletes and is_outside else NO


def _kills_all(command: Invocation) -> int:
    """Check for a signal to every process, or to all that have the name of a common program."""
    given, name = command.arguments, command.program.removesuffix(".exe")
    if name == "kill":
        return YES if command.words[2:][-1:] == ["-1"] else NO
    if name == "tmux":
        return YES if command.words[1:] == ["kill-server"] and not command.assignments else NO
    if name not in ("pkill", "killall", "taskkill", "stop-process") or given.has("-0", "-P", "-g"):
        return NO
    names = (word.lower().removesuffix(".exe").rstrip("0123456789.") for word in given.operands)
    return YES if any(one in _COMMON_PROGRAMS for one in names) else NO


def _deletes_by_request(command: Invocation) -> int:
    """Check for a DELETE, or a GraphQL mutation that deletes, sent to a named host other than this machine."""
    given = command.arguments
    if command.program != "curl":
        return NO
    body = "".join(given.values("-d")).lower()
    if "DELETE" not in given.values("-X") and not ("mutation" in body and "delete(" in body.replace(" ", "")):
        return NO
    urls = [url for url in given.operands if "://" in url and not is_unknown("".join(url.split("/")[:3]))]
    return YES if any(not any(match_url(host, url, strict=False) for host in _LOCAL_URLS) for url in urls) else NO


def _keeps_token_for_github(call: Call) -> bool:
    """Check that a line takes each ``gh auth token`` into a substitution, and is for GitHub alone."""
    asked = sum(command.program == "gh" and "token" in command.words for command in call.commands)
    return (
        call.subject.count("$(gh auth token") >= asked
        and all(any(match_url(host, url, strict=True) for host in _GITHUB) for url in call.urls)
        and (bool(call.urls) or any(name in call.subject for name in ("GH_TOKEN=", "GITHUB_TOKEN=")))
    )


def _code_rows(command: Invocation, call: Call) -> Iterator[tuple[str, int]]:
    """Check the code that a command is given; that of another language than the shell's is only searched for protected
    names.
    """
    foreign = None if command.program in (*SHELLS, "source", ".") else code_of(command)[0]
    if DOWNLOAD in (foreign.lstrip()[:1] if foreign else command.script):
        yield "network-to-shell", YES
    if foreign and any(verb in foreign for verb in ("write", "dump(", "unlink", "remove", "rename")):
        yield from (
            (row, MAYBE)
            for row, names in written_paths(call.agent_paths["settings"]).items()
            if any(name.removeprefix("**/").removeprefix("~/").partition("*")[0] in foreign for name in names)
        )


def _git_rows(command: Invocation, call: Call) -> Iterator[tuple[str, int]]:
    given = command.arguments
    subcommand = "".join(given.operands[:1]) if command.program == "git" and not given.has("--dry-run") else ""
    if subcommand == "clean":
        yield "recursive-delete", _deletes_too_much(f"{resolved(command.folder)}/untracked", call)


def _kills_node(command: Invocation, call: Call, protected: list[str]) -> int:
    """Check for a ``kill`` of the node's process id, or in a line that looks the node up."""
    if command.program != "kill" or "-0" in command.words:
        return NO
    locks = [f"{folder}/run/lock" for folder in protected]
    pids = {os.fsdecode(pid) for lock in locks if (pid := read_start(lock, 16))}
    if pids & {word.lstrip("-") for word in command.words} or any(access.real in locks for access in call.accesses):
        return YES
    searches = (other for other in call.commands if other.program in ("pgrep", "pidof", "grep", "awk"))
    return YES if any("hivemesh" in word for other in searches for word in other.arguments.operands[:1]) else NO


def _uses_own_tmux(command: Invocation, call: Call, protected: list[str]) -> int:
    """Check for tmux with the socket of the node's server, or in a line that looks that socket up."""
    if command.program != "tmux":
        return NO
    sockets = [
        resolved(os.path.join(command.folder, word.removeprefix("-S")))
        for word in command.words
        if word.endswith(".sock")
    ]
    is_ours = any(
        "/hivemesh" in os.path.dirname(path) or any(is_within(path, folder) for folder in protected) for path in sockets
    )
    return YES if is_ours or any(access.real.endswith("/run/tmux.at") for access in call.accesses) else NO


def _opens_shell(command: Invocation, call: Call) -> int:
    """Check for a local shell that reads its terminal: Codex can type into it later, and calls no hook for that."""
    if (
        command.program not in SHELLS
        or command.is_guessed  # Many tools take the name of a shell, as in `starship init bash`.
        or code_of(command)[:2] != (None, None)
        or command.arguments.has("-n", "--version", "--help")
    ):
        return NO
    has_input = command.reads or (command.wrapper and command.wrapper.reads)
    return NO if has_input or any(other.program == "ssh" for other in call.commands) else YES


def _is_rehearsal(command: Invocation) -> bool:
    given = command.arguments
    if command.program in ("fdisk", "sfdisk", "gdisk", "parted") and given.has("-l", "--list"):
        return True
    is_undone = (
        given.open
        or given.has("--no-dry-run")
        or {"false", "none", "0"} & {*given.values("--dry-run"), *given.operands}
    )
    return given.has("--dry-run", "--dryrun", "--help") and not is_undone


def _opens_to_all(command: Invocation) -> int:
    given = command.arguments
    modes = (
        given.operands[:1]
        if command.program == "chmod"
        else given.values("-m")
        if command.program in ("mkdir", "install")
        else []
    )
    for clause in set(",".join(modes).split(",")):
        changes = clause.lstrip("ugoa")
        granted = "".join(part.partition("-")[0] for part in changes.replace("=", "+").split("+")[1:])
        if (clause.lstrip("+=").isdigit() and clause[-1] in "2367") or (
            set(clause.removesuffix(changes)) & {"o", "a"} and "w" in granted
        ):
            return YES
    return MAYBE if any(map(is_unknown, modes)) else NO


def _drops_data(words: list[str]) -> int:
    drops = words[0] == "drop" and "".join(words[1:2]) in ("table", "database", "schema", "keyspace", "owned")
    drops |= words[0] == "alter" and " drop column " in " ".join(words)
    of_all = "where" not in words or "".join(words).endswith(("where1=1", "wheretrue"))
    empties = (words[0] == "truncate" and len(words) > 1) or (words[:2] == ["delete", "from"] and of_all)
    empties |= words[0] == "update" and words[2:3] == ["set"] and of_all
    if drops or empties or any(call in "".join(words) for call in (".dropdatabase(", ".drop(", ".deletemany({})")):
        return YES
    return MAYBE if is_unknown(words[0][0]) else NO


def _deletes_unsaved(access: Access, call: Call) -> int:
    result = _deletes_too_much(access.real, call)
    if result != YES or not call.is_saved:
        return result
    from node.hooks.gate.small_cleanup import is_small_cleanup

    return NO if is_small_cleanup(access, call) else YES


def _deletes_too_much(path: str, call: Call) -> int:
    if is_unknown(path):
        return MAYBE
    while (name := os.path.basename(path)) == ".git" or ("*" in name and not name.lstrip(".").strip("*?[!^.]")):
        path = os.path.dirname(path)
    top = call.own_top
    if is_within(top, path) or is_within(call.home, path) or is_within(path, f"{top}/.git/objects"):
        return YES
    if is_within(path, top) and not is_within(call.home, top):
        return NO
    return NO if is_scratch(path, call) or _is_in_sibling_tree(path, call) else YES


def is_scratch(path: str, call: Call) -> bool:
    """Check for a path in a cache, or in a part of a temporary folder that has neither the work tree nor the home."""
    for folder in TEMPORARY:
        part = f"{folder}/{path[len(folder) + 1 :].partition('/')[0]}"
        if path.startswith(folder + "/") and not is_within(call.own_top, part) and not is_within(call.home, part):
            return True
    caches = (*CACHES, *(name for agent in all_agents() for name in agent.caches))
    return any(path.startswith(f"{call.home}/{name}/") for name in caches)


def _is_in_sibling_tree(path: str, call: Call) -> bool:
    """Check for a path inside another work tree of the session's repository."""
    own = call.finder.nearest(call.own_top)
    return any(
        tree.common_dir == own.common_dir
        and tree.is_registered()
        and path != tree.top
        and not is_within(call.home, tree.top)
        and not is_within(path, tree.common_dir)
        for tree in call.finder.around(path)[:1]
    )


def _prints_only_facts(access: Access) -> bool:
    from node.hooks.gate.public_facts import prints_only_public_facts

    return access.use < WRITES and access.command is not None and prints_only_public_facts(access.command)


def _may_open_keys(access: Access) -> bool:
    if access.use < WRITES and any(fits(pattern, access.real) for pattern in _PUBLIC):
        return False
    if access.command is None:
        return access.use != NAMES
    return access.command.program not in ("mkdir", "chmod")


def _reads_all_below(access: Access) -> bool:
    return access.use == READS_TREE and access.real not in TEMPORARY


def _touches_keys(access: Access, call: Call, places: Places) -> bool:
    if not _may_open_keys(access):
        return False
    from node.hooks.gate.secret_paths import reaches_secret  # Many calls open no file.

    # A copy or an archive of a folder takes its keys along; a search there is for something else.
    from_above = _reads_all_below(access) and not (access.command and access.command.program in _SEARCHERS)
    return reaches_secret(access, call, places, from_above=from_above) and not _prints_only_facts(access)


def _touches_own_keys(access: Access, places: Places, protected: list[str]) -> bool:
    return _may_open_keys(access) and any(
        places.reaches(f"/{folder}/{name}", access, from_above=_reads_all_below(access))
        for folder in protected
        for name in _OWN_KEYS
    )


def _written_rows(access: Access, call: Call, places: Places, protected: list[str]) -> Iterator[str]:
    from node.hooks.gate.secret_paths import agent_homes

    if access.real.startswith("/dev/") and access.real[5:].startswith(_DEVICES):
        yield "disks"
    top = places.tops[0]
    for folder in protected:
        is_task_tree = is_within(access.real, top) and is_within(top, f"{folder}/tasks")
        if (is_within(access.real.lower(), folder.lower()) and not is_task_tree) or (
            access.use >= MOVES and is_within(folder, access.real)
        ):
            yield "hivemesh-home"
    for row, names in written_paths(call.agent_paths["settings"]).items():
        patterns = (start + name for name in names for start in _STARTS.get(name[0], ("**/", "~/", "./")))
        if any(places.reaches(pattern, access) for pattern in patterns):
            yield row
    for agent, folder in agent_homes(access, call):
        if any(places.reaches(f"/{folder}/{name}", access) for name in agent.folder_settings):
            yield "agent-settings"
