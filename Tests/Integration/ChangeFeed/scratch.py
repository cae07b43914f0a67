"""Databases that no feed reads, so that a scenario can see exactly what the triggers record."""

import contextlib
from collections.abc import Iterator

from postgres import Postgres, Session
from service import Service
from waiting import expect

# This release has a plain rule for the cache `products`, and one for `offers` that watches the price. Its tables have their own schema.
RELEASE = "separate"
FEED_SCHEMA = '"Feed\'s schema"'
CHANGES = f"{FEED_SCHEMA}.peercache_changes"
PRODUCTS_SQL = "CREATE TABLE products (id serial PRIMARY KEY, price integer, views integer DEFAULT 0)"
BOTH_KEYS = ["offers|key|1", "products|key|1"]


@contextlib.contextmanager
def migrated_database(service: Service, schema_sql: str = PRODUCTS_SQL, name: str = "scratch") -> Iterator[Postgres]:
    with service.database.other_database(name) as database:
        database.execute(f"{schema_sql}; {service.statements(RELEASE).migration}")
        yield database


def expect_recorded(session: Session, sql: str, expected: list[str]) -> None:
    """Runs the SQL, and compares the cache, kind and value of the rows that it records."""
    recorded = session.execute(f"DELETE FROM {CHANGES}; {sql}; SELECT cache, kind, value FROM {CHANGES} ORDER BY 1, 2, 3")
    expect(recorded == expected, f"`{sql}` recorded {recorded[:5]} instead of {expected}.")
