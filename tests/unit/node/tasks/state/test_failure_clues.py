"""Clues in the errors of common programs, a project's service ports, and local paths in output."""

import pytest

from node.base.system.tree_paths import TreePaths
from node.tasks.environment.services import service_ports_untrusted
from node.tasks.state.failure_clues import find_clues_untrusted


@pytest.mark.parametrize(
    ("line", "ports"),
    [
        ('connection to server at "localhost" (127.0.0.1), port 5433 failed: Connection refused', (5433,)),
        ("Error: connect ECONNREFUSED ::1:6380", (6380,)),
        ("OSError: [Errno 111] Connect call failed ('127.0.0.1', 5432)", (5432,)),
        ("Can't connect to MySQL server on '127.0.0.1' (111)", (3306,)),
        ('File "db.py", line 22, in test_refused', ()),
    ],
)
def test_refused_ports(line, ports):
    assert find_clues_untrusted(line.encode()).ports == ports


@pytest.mark.parametrize(
    ("line", "path"),
    [
        ("FileNotFoundError: [Errno 2] No such file or directory: 'my data/a.csv'", "my data/a.csv"),
        ("\x1b[31mcat: data: No such file or directory\x1b[0m", "data"),
        ("Cannot connect to the Docker daemon at unix:///var/run/docker.sock. Is it running?", "/var/run/docker.sock"),
    ],
)
def test_missing_paths(line, path):
    assert path in find_clues_untrusted(line.encode()).paths


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_only_the_ports_of_local_services_are_offered(encoding):
    lines = (
        "DATABASE_URL=postgresql+psycopg://ana:x@localhost/shop",
        "export REDIS_PORT='6380'",
        "    image: bitnami/rabbitmq:3",
        "PORT=3000",
        "APP_URL=http://localhost:8000",
        "CACHE=redis://localhost.example.org:6400",
        "# MYSQL_PORT=3306",
        "DB_PORT=22",
    )
    assert service_ports_untrusted("\r\n".join(lines).encode(encoding)) == {5432, 6380, 5672}


@pytest.mark.parametrize("tree", ["/tree/shop", "/home/ben/.local/share/hivemesh/tasks/abcdefghijklmnop-00/tree"])
def test_the_tree_becomes_the_local_one_wherever_a_buffer_ends(tree):
    text = "." * 1100 + ' "{0}/a.py" file://{0}/b \x1b[1m{0}: https://example.org/x/tree/shop /tree/shop2 {0}'
    output = text.format(tree).encode()
    for cut in range(1100, len(output) + 1):
        paths = TreePaths("shop", r"/src/a\1")
        shown = paths.take(output[:cut]) + paths.take(output[cut:]) + paths.take(b"")
        assert shown.decode() == text.format(r"/src/a\1")
