"""Schema of ``sessions.db``: one script for each version."""

SCHEMA = (
    """
    CREATE TABLE files(
        id INTEGER PRIMARY KEY, path TEXT NOT NULL UNIQUE, agent TEXT NOT NULL, session TEXT NOT NULL,
        helper INTEGER NOT NULL, device INTEGER NOT NULL, inode INTEGER NOT NULL, size INTEGER NOT NULL,
        mtime_ns INTEGER NOT NULL, offset INTEGER NOT NULL, skipping INTEGER NOT NULL, head_bytes INTEGER NOT NULL,
        head BLOB NOT NULL, tail BLOB NOT NULL, bad INTEGER NOT NULL, oversized INTEGER NOT NULL,
        last_ms INTEGER NOT NULL, gone_ms INTEGER, fold BLOB NOT NULL) STRICT;
    CREATE INDEX files_of_session ON files(agent, session, helper);
    CREATE INDEX files_by_inode ON files(inode);
    CREATE INDEX files_gone ON files(gone_ms) WHERE gone_ms IS NOT NULL;
    CREATE TABLE sessions(
        agent TEXT NOT NULL, session TEXT NOT NULL, last_ms INTEGER NOT NULL, helpers INTEGER NOT NULL,
        bad INTEGER NOT NULL, PRIMARY KEY(agent, session)) STRICT, WITHOUT ROWID;
    CREATE INDEX sessions_by_time ON sessions(last_ms);
    CREATE TABLE messages(
        id BLOB PRIMARY KEY, file INTEGER NOT NULL, agent TEXT NOT NULL, session TEXT NOT NULL, model TEXT NOT NULL,
        input INTEGER NOT NULL, output INTEGER NOT NULL, cache_read INTEGER NOT NULL, write_5m INTEGER NOT NULL,
        write_1h INTEGER NOT NULL) STRICT, WITHOUT ROWID;
    CREATE INDEX messages_of_file ON messages(file);
    CREATE TABLE totals(
        agent TEXT NOT NULL, session TEXT NOT NULL, model TEXT NOT NULL, input INTEGER NOT NULL,
        output INTEGER NOT NULL, cache_read INTEGER NOT NULL, write_5m INTEGER NOT NULL, write_1h INTEGER NOT NULL,
        PRIMARY KEY(agent, session, model)) STRICT, WITHOUT ROWID;
    CREATE TABLE decisions(
        seq INTEGER PRIMARY KEY AUTOINCREMENT, source BLOB NOT NULL UNIQUE, agent TEXT NOT NULL, session TEXT NOT NULL,
        project TEXT NOT NULL, cwd TEXT NOT NULL, tool TEXT NOT NULL, subject TEXT NOT NULL, verdict TEXT NOT NULL,
        at_ms INTEGER NOT NULL, taken_ms INTEGER) STRICT;
    CREATE INDEX decisions_waiting ON decisions(seq) WHERE taken_ms IS NULL;
    """,
    """
    ALTER TABLE decisions ADD COLUMN call_id TEXT NOT NULL DEFAULT '';
    ALTER TABLE decisions ADD COLUMN branch TEXT NOT NULL DEFAULT '';
    ALTER TABLE decisions ADD COLUMN cost_micro INTEGER;
    ALTER TABLE decisions ADD COLUMN errors INTEGER;
    ALTER TABLE decisions ADD COLUMN outcome TEXT NOT NULL DEFAULT '';
    CREATE TABLE sightings(
        seq INTEGER PRIMARY KEY, source BLOB NOT NULL UNIQUE, topic BLOB, category TEXT NOT NULL, project TEXT NOT NULL,
        at_ms INTEGER NOT NULL, agent TEXT NOT NULL, session TEXT NOT NULL, exact INTEGER NOT NULL, general INTEGER NOT NULL,
        tool TEXT NOT NULL, pattern TEXT NOT NULL, text TEXT NOT NULL, files TEXT NOT NULL,
        fix TEXT NOT NULL DEFAULT '', state INTEGER NOT NULL DEFAULT 0, clean TEXT NOT NULL DEFAULT '') STRICT;
    CREATE INDEX sightings_new ON sightings(at_ms) WHERE state=0;
    CREATE INDEX sightings_of_topic ON sightings(topic, state, at_ms) WHERE topic IS NOT NULL;
    CREATE INDEX known_failures ON sightings(project) WHERE state=2 AND category='failure';
    CREATE INDEX late_fixes ON sightings(seq) WHERE state=2 AND fix!='';
    CREATE TABLE outcomes(
        seq INTEGER PRIMARY KEY AUTOINCREMENT, agent TEXT NOT NULL, session TEXT NOT NULL, call_id TEXT NOT NULL, outcome TEXT NOT NULL,
        at_ms INTEGER NOT NULL, unattributed INTEGER NOT NULL) STRICT;
    UPDATE files SET size=0 WHERE gone_ms IS NULL;
    """,  # noqa: E501
    """
    CREATE TABLE accounts(
        id INTEGER PRIMARY KEY, agent TEXT NOT NULL, session TEXT NOT NULL, project TEXT NOT NULL DEFAULT '',
        stated_micro INTEGER NOT NULL DEFAULT 0, stated_output INTEGER NOT NULL DEFAULT 0, copied INTEGER NOT NULL DEFAULT 0,
        shrunk INTEGER NOT NULL DEFAULT 0, changes INTEGER NOT NULL DEFAULT 1, UNIQUE(agent, session)) STRICT;
    CREATE INDEX accounts_changed ON accounts(id) WHERE changes>0;
    CREATE TABLE charges(
        id BLOB PRIMARY KEY, account INTEGER NOT NULL, input INTEGER NOT NULL, output INTEGER NOT NULL,
        cache_read INTEGER NOT NULL, write_5m INTEGER NOT NULL, write_1h INTEGER NOT NULL) STRICT, WITHOUT ROWID;
    CREATE TABLE tallies(
        account INTEGER NOT NULL, slot INTEGER NOT NULL, model TEXT NOT NULL, input INTEGER NOT NULL, output INTEGER NOT NULL,
        cache_read INTEGER NOT NULL, write_5m INTEGER NOT NULL, write_1h INTEGER NOT NULL,
        PRIMARY KEY(account, slot, model)) STRICT, WITHOUT ROWID;
    CREATE TEMP VIEW settled AS
        SELECT m.*, f.last_ms / 900000 AS slot FROM files f JOIN messages m ON m.file=f.id WHERE f.gone_ms IS NOT NULL OR f.inode=0;
    INSERT INTO accounts(agent, session) SELECT DISTINCT agent, session FROM settled;
    INSERT INTO charges SELECT s.id, a.id, input, output, cache_read, write_5m, write_1h FROM settled s JOIN accounts a USING(agent, session);
    INSERT INTO tallies SELECT a.id, slot, model, sum(input), sum(output), sum(cache_read), sum(write_5m), sum(write_1h)
        FROM settled JOIN accounts a USING(agent, session) GROUP BY a.id, slot, model;
    DROP VIEW settled;
    UPDATE files SET size=0, head=x'' WHERE gone_ms IS NULL AND inode!=0;
    """,  # noqa: E501
)
"""The second step resets the sizes, so that all transcripts are read again for what they teach.

The third has them read again for the times of their replies. Those that cannot be read again count at their
transcript's end.
"""
