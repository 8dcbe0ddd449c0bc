"""A command that creates or migrates the tenants' databases, as in docs/guides/databases.md."""

import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import quorumlite

from . import ACCOUNTS, APPEND_ONLY, FIRST_PAYMENT, LAST_WINS, first_payment, tenant_names

SCHEMA = f"""
    CREATE TABLE shop_account(id INTEGER PRIMARY KEY, balance INTEGER NOT NULL, note TEXT NOT NULL);
    CREATE TABLE shop_payment(
        id INTEGER PRIMARY KEY,
        reference TEXT NOT NULL,
        account_id INTEGER NOT NULL REFERENCES shop_account,
        amount INTEGER NOT NULL
    );
    {APPEND_ONLY};
    {LAST_WINS};
    CREATE INDEX shop_payment_reference ON shop_payment(reference);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {ACCOUNTS})
    INSERT INTO shop_account SELECT i, 0, '' FROM n;
"""
CURRENCY = "ALTER TABLE shop_payment ADD COLUMN currency TEXT NOT NULL DEFAULT 'EUR'"


def add_first_payment(tx):
    tx.execute(FIRST_PAYMENT, [first_payment(tx.database)])


INITIAL = [(1, "schema", SCHEMA), (2, "first_payment", add_first_payment)]


def create(node, count):
    """Also writes the path of each database within a data directory to files.json."""
    names = tenant_names(count)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda name: node.create_database(name, INITIAL), names))
    sql = "SELECT file FROM pragma_database_list"
    files = {
        name: os.path.relpath(node.database(name).query_value(sql), directory)
        for name in node.databases()
    }
    Path("files.json").write_text(json.dumps(files))


def migrate(node, count):
    migrated = node.migrate_databases("tenants/*", [*INITIAL, (3, "currency", CURRENCY)])
    if migrated != count:
        sys.exit(f"{migrated} of {count} tenants were migrated")


directory = os.environ["SHOP_DATA"]
with quorumlite.open(directory) as node:
    {"create": create, "migrate": migrate}[sys.argv[1]](node, int(sys.argv[2]))
