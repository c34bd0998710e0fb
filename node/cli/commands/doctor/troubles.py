"""The table of troubles that ``doctor`` knows; docs/reference/troubles.md has the same rows."""

from __future__ import annotations

from typing import NamedTuple


class Trouble(NamedTuple):
    """One row of the table.

    Attributes:
        seen: The symptom, as a user meets it.
        cause: The explanation that ``doctor`` prints.
        remedy: The fix in general; ``doctor`` prints it with this machine's names and paths.
    """

    seen: str
    cause: str
    remedy: str


TROUBLES = {
    "stopped": Trouble(
        "commands say `no node runs`", "the node was stopped, or has never been started", "`hivemesh up -d`"
    ),
    "start": Trouble(
        "the node exits with an error message, at startup or later",
        "the node could not go on, and ended by itself",
        "fix the error that `doctor` shows, then run `hivemesh up -d`",
    ),
    "crashed": Trouble(
        "the node is gone",
        "this is an error in HiveMesh or in Python; running tasks go on",
        "`hivemesh up -d`; report it with `hivemesh self debug`",
    ),
    "killed": Trouble(
        "the node is gone",
        "a reboot, a signal or a lack of memory ended the node without warning",
        "`hivemesh up -d`; `hivemesh self service install` starts it at login",
    ),
    "hung": Trouble(
        "commands say `the node does not answer`",
        "its process is suspended, or waits for something that does not come",
        "resume it with `kill -CONT PID`; or run `kill -USR1 PID`, which writes `stacks.log`, then `hivemesh up -d`",
    ),
    "port": Trouble(
        "`up` says that a port is in use",
        "another program or node listens on the port for other machines",
        "stop that program, or run `hivemesh config set listen :PORT`",
    ),
    "http": Trouble(
        "no dashboard and no metrics, or `up` says that a port is in use",
        "another program or node listens on the port of the HTTP interface",
        "stop that program, or run `hivemesh config set api.listen 127.0.0.1:PORT`; restart the node",
    ),
    "unreachable": Trouble(
        "a machine is `stale` or `gone`",
        "its node does not run, or its addresses do not lead to it from here",
        "`hivemesh up -d` there, or `hivemesh machine connect MACHINE HOST:PORT`",
    ),
    "no route": Trouble(
        "a machine is `stale` or `gone` while your machine is on another network",
        "it has only a private address of another network, or a public one that is not tried; "
        "or this machine is offline",
        "a VPN, `hivemesh invite --ssh SERVER --role relay`, or `hivemesh machine connect MACHINE HOST:PORT`",
    ),
    "firewall": Trouble(
        "a machine is `stale` or `gone`",
        "nothing comes back: the machine is off or asleep, or a firewall drops the packets",
        "wake it, or open its TCP port",
    ),
    "local network": Trouble(
        "on a Mac, `no route to host` for a machine that is on",
        "macOS 15 and later keep a program that starts at login from the local network until you allow it",
        "allow it, or start the node at boot; see [macOS](macos.md#the-local-network)",
    ),
    "refused": Trouble(
        "a machine is `stale` or `gone`, though its node runs",
        "a node answers there, but does not take this machine for a member of its mesh",
        "correct the clocks if they differ by over 36 hours; otherwise run `hivemesh doctor` on that machine",
    ),
    "multicast": Trouble(
        "`machine pair` and `machine discover` find nothing",
        "machines cannot find each other on this network by themselves",
        "open UDP port 5353, or `hivemesh machine connect MACHINE HOST:PORT`",
    ),
    "clock": Trouble(
        "times look wrong; a machine's sessions appear late or not at all",
        "records and invites carry times; those more than 10 min ahead are held back",
        "`sudo timedatectl set-ntp true` on the machine whose clock is wrong",
    ),
    "certificate": Trouble(
        "a machine is `expired`, or soon will be",
        "a certificate lasts 90 days, and only an admin machine renews it",
        "connect it to an admin machine, or run `hivemesh machine key renew MACHINE` on the admin",
    ),
    "restored": Trouble(
        "after a restore, invites and outsiders' tokens are refused",
        "an old copy of a database may lack revocations",
        "connect to another machine, or run `hivemesh doctor --accept-restore`",
    ),
    "unserved": Trouble(
        "outsiders cannot connect",
        "a token works only while the server for outsiders runs",
        "`hivemesh config set query.serve HOST:PORT`, or remove the cause that `doctor` names",
    ),
    "clone": Trouble(
        "warnings of a `duplicate identity`",
        "a home or disk was copied, so two nodes have one key",
        "`hivemesh machine leave` on the copy, then join again",
    ),
    "version": Trouble(
        "a command is refused for one machine",
        "machines of different versions work together, but only with what the older one knows",
        "`hivemesh machine update MACHINE`",
    ),
    "outdated": Trouble(
        "a new command or setting is unknown to the node",
        "a node runs the program that it was started with",
        "`hivemesh down && hivemesh up -d`",
    ),
    "hold": Trouble(
        "tasks stay `accepted` and do not start", "a hold lasts until somebody ends it", "`hivemesh fleet release`"
    ),
    "setting": Trouble(
        "the node does not start, or ignores a setting",
        "config.toml has an invalid value, an unknown key or a syntax error",
        "`hivemesh config set KEY VALUE`, or edit the file",
    ),
    "rules": Trouble(
        "the node does not start",
        "an invalid rule might have been meant to deny something, so it is not skipped",
        "`hivemesh rule check`, then `hivemesh rule remove N`",
    ),
    "database": Trouble(
        "`... is damaged`",
        "the disk failed, or another program wrote to the file or copied it while it changed",
        "restart the node, or `hivemesh self restore FILE`; `doctor` says which",
    ),
    "lost": Trouble(
        "`... was damaged. Lost: ...`",
        "the node went on without a damaged file, which it keeps for a while",
        "`hivemesh self restore FILE`, or `hivemesh doctor --accept-loss`",
    ),
    "disk": Trouble(
        "tasks are refused; `the disk is full`",
        "the node must write before it confirms anything",
        "`hivemesh self disk` shows and frees HiveMesh's part; `disk.bytes_max` limits it",
    ),
    "keys": Trouble(
        "the node warns or does not start", "whoever can read the keys can act as this machine", "`chmod go= PATH`"
    ),
    "owner": Trouble(
        "`Permission denied`",
        "the home is not this user's to write, as after a command with sudo",
        "`sudo chown -R USER HOME`",
    ),
    "git": Trouble(
        "`run` and `delegate` fail (before git 2.31), or `job start` does",
        "git sends, receives and merges the trees of tasks",
        "install git 2.38 or newer",
    ),
    "tmux": Trouble("`terminal new` is refused", "terminals run in tmux", "install tmux"),
    "sandbox": Trouble(
        "tasks are not isolated, or are refused",
        "only a sandbox isolates tasks; without one, those of other people are refused",
        "on Linux, install bubblewrap and [let it run](../guides/troubleshooting.md); "
        "on a Mac, see [macOS](macos.md#the-sandbox)",
    ),
    "proxy": Trouble(
        "tasks and installs cannot download anything",
        "the proxy that the node was started with cannot be used",
        "correct [its variable](networks.md#proxies), and restart the node",
    ),
    "inotify": Trouble(
        "the status of sessions changes late",
        "editors and file watchers have used up the system's watches, so transcripts are polled",
        "raise the limit with `sysctl`; restart the node",
    ),
    "agent": Trouble(
        "`delegate` says that the agent is not installed",
        "the node looks for agents on the PATH that it was started with, and where installers put them",
        "install it; restart the node from a terminal that finds it",
    ),
    "login": Trouble(
        "`delegate` is refused",
        "delegated agents use the login of the machine that runs them",
        "log in to the agent on that machine; for Claude Code on a Mac, `hivemesh config claude-token`",
    ),
    "old agent": Trouble(
        "prompts do not reach the inbox",
        "HiveMesh is not tested with the hooks and transcripts of that version",
        "update the agent",
    ),
    "folder": Trouble(
        "`fleet` lacks the sessions of an agent",
        "sessions are read from the agent's folder",
        "`hivemesh config set sessions.claude_dir DIR`, or `sessions.codex_dir`",
    ),
    "trust": Trouble(
        "rules are not enforced; prompts do not reach the inbox",
        "agents skip hooks that are switched off or not trusted, without a word",
        'start a new `codex` and choose "Trust all and continue"; in Claude Code, delete `disableAllHooks`',
    ),
    "plugin": Trouble(
        "rules are not enforced, or you are asked about every tool call",
        "the plugin or the compiled rules were changed, or are of another installation",
        "`hivemesh init --upgrade`",
    ),
    "unheard": Trouble(
        "prompts do not reach the inbox", "agents load hooks when a session starts", "start a new session"
    ),
    "logout": Trouble(
        "the machine drops out when you log out",
        "systemd ends a user's services at logout, unless the user lingers",
        "`loginctl enable-linger`",
    ),
    "service": Trouble(
        "no node after a reboot; tasks cannot find programs",
        "the service is disabled, or still has the paths from when it was installed",
        "`hivemesh self service install`",
    ),
    "stuck": Trouble(
        "commands hang",
        "a file on a network disk or a program does not answer",
        "mount that disk again, or keep HiveMesh's data folder on a local disk",
    ),
}
