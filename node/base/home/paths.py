"""Paths of a node's files: its home.

Every command imports this module at its start, so it imports nothing that loads slowly, and creates ``Path`` objects
only when they are needed.
"""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

CONTROL_ADDRESS_BYTES_MAX = 100
"""Bytes of a Unix socket's path, which may have about 107 (103 on macOS); with a longer one the socket moves to a
runtime folder."""
NOTE_BYTES_MAX = 512
"""Bytes read from a short file in the run folder, such as the lock file with the process id."""
TOKEN_FILE, EXPORTS_FOLDER = "claude.token", "claude-changes"
"""In the data folder: a delegated agent's stored login, and the record of changes to an agent's own files."""


class Home:
    """Folders and files of one node.

    A database needs a property here only if code that does not open it uses its path.

    Args:
        config_dir: Folder of ``config.toml``.
        data_dir: Folder of the keys and databases, and of the lock.
        log_dir: Folder of the log files.
        one_folder: ``--home`` or ``HIVEMESH_HOME`` puts everything into one folder.
    """

    __slots__ = ("config_dir", "data_dir", "log_dir", "one_folder")

    def __init__(self, config_dir: str, data_dir: str, log_dir: str, *, one_folder: bool) -> None:
        self.config_dir = config_dir
        self.data_dir = data_dir
        self.log_dir = log_dir
        self.one_folder = one_folder

    def resolved(self) -> Home:
        """Return the home with a symbolic link at ``data_dir`` resolved: ``open_folder`` follows none."""
        data_dir = os.path.realpath(self.data_dir) if os.path.islink(self.data_dir) else self.data_dir
        return Home(self.config_dir, data_dir, self.log_dir, one_folder=self.one_folder)

    def _data(self, *names: str) -> Path:
        from pathlib import Path

        return Path(self.data_dir, *names)

    @property
    def config_file(self) -> Path:
        """The settings file ``config.toml``."""
        from pathlib import Path

        return Path(self.config_dir, "config.toml")

    @property
    def identity_dir(self) -> Path:
        """Folder of the node's keys."""
        return self._data("identity")

    @property
    def mesh_db(self) -> Path:
        """Database of the mesh's records."""
        return self._data("mesh.db")

    @property
    def hive_db(self) -> Path:
        """Database of the hive's lessons."""
        return self._data("hive.db")

    @property
    def tasks_db(self) -> Path:
        """Database of tasks, requested and executed."""
        return self._data("tasks.db")

    @property
    def sessions_db(self) -> Path:
        """Database of the agents' sessions and read positions in their transcripts."""
        return self._data("sessions.db")

    @property
    def journal_db(self) -> Path:
        """Database of the journal."""
        return self._data("journal.db")

    @property
    def prices_file(self) -> Path:
        """The user's own prices of models."""
        return self.config_file.with_name("prices.txt")

    @property
    def profiles_file(self) -> Path:
        """The profiles of repositories."""
        return self.config_file.with_name("profiles.json")

    @property
    def agent_token_file(self) -> str:
        """The token with which delegated Claude Code logs in; not among the keys, which a join replaces."""
        return os.path.join(self.data_dir, TOKEN_FILE)

    @property
    def idle_file(self) -> str:
        """The task file for the user's absences, and its state."""
        return os.path.join(self.data_dir, "idle.json")

    @property
    def ssh_routes_file(self) -> str:
        """The ssh logins by which this machine reaches others, while there are some."""
        return os.path.join(self.data_dir, "ssh.json")

    @property
    def claims_file(self) -> str:
        """The soft claims of this machine, while there are some."""
        return os.path.join(self.gate_dir, "claims.json")

    @property
    def handoffs_dir(self) -> str:
        """The last hand-over of each project, and the changes that sessions made for jobs."""
        return os.path.join(self.data_dir, "handoffs")

    @property
    def work_file(self) -> str:
        """The work that agents have submitted by their tool."""
        return os.path.join(self.gate_dir, "work.json")

    @property
    def roles_file(self) -> str:
        """The roles of this machine's sessions and folders."""
        return os.path.join(self.gate_dir, "roles.json")

    @property
    def keeper_db(self) -> Path:
        """Database of exclusive claims and their keepers."""
        return self._data("keeper.db")

    @property
    def mail_db(self) -> Path:
        """Database of the mail between sessions."""
        return self._data("mail.db")

    @property
    def mail_dir(self) -> Path:
        """Folder of the whole texts of long mail."""
        return self._data("mail")

    @property
    def gate_dir(self) -> str:
        """Folder of the files from which the hook decides; a text, because the hook does not load ``pathlib``."""
        return os.path.join(self.data_dir, "gate")

    @property
    def undo_dir(self) -> str:
        """Folder of the work that was set aside; a text, as ``gate_dir``."""
        return os.path.join(self.data_dir, "undo")

    @property
    def notices_file(self) -> str:
        """File of the notices that were sent."""
        return os.path.join(self.data_dir, "notices.json")

    @property
    def grants_db(self) -> Path:
        """Database of outsiders' grants, their use and the audit log."""
        return self._data("grants.db")

    @property
    def index_dir(self) -> Path:
        """Folder of the search indexes, one file for each project."""
        return self._data("index")

    @property
    def tasks_dir(self) -> Path:
        """Folder of the tasks, one subfolder for each."""
        return self._data("tasks")

    @property
    def repos_dir(self) -> Path:
        """Folder of bare git repositories, by owner; no task can write to them."""
        return self._data("repos")

    @property
    def log_file(self) -> Path:
        """The node's log file."""
        from pathlib import Path

        return Path(self.log_dir, "node.log")

    @property
    def mark_file(self) -> Path:
        """Restore marker: a file outside the folder of the databases that shows if they were restored from a backup."""
        from pathlib import Path

        return Path(os.path.dirname(self.log_dir), "hivemesh.mark")

    @property
    def run_dir(self) -> Path:
        """Folder of the lock and of files that exist only while the node runs.

        It is in the data folder and not in the login session's runtime folder, because the lock must protect the data
        whatever the environment is, and a node continues to run after logout.
        """
        return self._data("run")

    @property
    def api_file(self) -> Path:
        """File with the address of the HTTP interface."""
        return self._data("run", "api.json")

    @property
    def api_token_file(self) -> Path:
        """File with the access token of the HTTP interface."""
        return self._data("run", "api.token")

    @property
    def chosen_token_file(self) -> Path:
        """File by which ``up`` hands the node a token that the user has chosen."""
        return self._data("run", "api.chosen")

    @property
    def dashboard_file(self) -> Path:
        """File that leads a browser to the page, with a single-use code."""
        return self._data("run", "dashboard.html")

    @property
    def tokens_dir(self) -> Path:
        """Folder of the hashes of those tokens of the HTTP interface that outlast the node's process."""
        return self._data("tokens")

    @property
    def phone_dir(self) -> Path:
        """Folder of the addresses and certificates for phones without a VPN."""
        return self._data("phone")

    @property
    def forwarded_ports_file(self) -> Path:
        """On a relay, the public port that each member has for its phones."""
        return self._data("forwarded-ports.json")


def mac_folders(own: str) -> tuple[str, str]:
    """Return the folder in which the first releases made a home on macOS, and the usual one, given the user's folder.

    Tasks run below the home at their real paths, and the space in the first one breaks Makefiles
    (``node.migrations.relocate``).
    """
    return os.path.join(own, "Library", "Application Support", "hivemesh"), os.path.join(
        own, ".local", "share", "hivemesh"
    )


def _home_of_host(environ: Mapping[str, str]) -> str:
    """Read the link by which each of several machines with one home folder has its own home; empty without one."""
    folder = os.path.join(environ.get("HOME") or os.path.expanduser("~"), ".config", "hivemesh-homes")
    try:
        return os.path.join(folder, os.readlink(os.path.join(folder, os.uname().nodename)))
    except OSError:
        return ""


def find_home(option: str | None, environ: Mapping[str, str]) -> Home:
    """Determine which home a command uses.

    Args:
        option: Value of ``--home``, or None.
        environ: The environment.

    Returns:
        The node's folders, which may not exist yet.
    """
    named = option or environ.get("HIVEMESH_HOME") or _home_of_host(environ)
    if named:
        folder = os.path.abspath(os.path.expanduser(named))
        return Home(folder, folder, os.path.join(folder, "log"), one_folder=True)
    own = environ.get("HOME") or os.path.expanduser("~")
    if sys.platform == "darwin":
        first, usual = mac_folders(own)
        is_moved = os.path.isdir(usual) and (
            os.path.islink(first) or not os.path.isdir(os.path.join(first, "identity"))
        )
        folder = first if os.path.isdir(first) and not is_moved else usual
        return Home(folder, folder, os.path.join(own, "Library", "Logs", "hivemesh"), one_folder=False)

    def place(variable: str, *default: str) -> str:
        stated = environ.get(variable, "")
        base = stated if os.path.isabs(stated) else os.path.join(own, *default)
        return os.path.join(base, "hivemesh")

    return Home(
        place("XDG_CONFIG_HOME", ".config"),
        place("XDG_DATA_HOME", ".local", "share"),
        os.path.join(place("XDG_STATE_HOME", ".local", "state"), "log"),
        one_folder=False,
    )


def control_address(home: Home) -> str:
    """Return the address of the running node's control socket.

    Args:
        home: The node's folders.

    Returns:
        The address; empty if the socket should be outside the home but no node has written its address.
    """
    direct = os.path.join(home.data_dir, "run", "control.sock")
    if len(os.fsencode(direct)) <= CONTROL_ADDRESS_BYTES_MAX:
        return direct
    return read_note(os.path.join(home.data_dir, "run", "control.at"))


def read_note(path: str) -> str:
    """Read a short file from the run folder; empty if it does not exist."""
    try:
        with open(path, "rb") as file:
            return os.fsdecode(file.read(NOTE_BYTES_MAX)).strip()
    except OSError:
        return ""
