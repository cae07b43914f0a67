"""The test's products, and the comparison of every cached value with the database."""

import json
import time
import uuid
from collections.abc import Iterable
from typing import NamedTuple

from service import Service
from waiting import Failure, wait_until

PRESENT_IDS = range(1, 25)
ABSENT_IDS = range(25, 29)
IDS = [*PRESENT_IDS, *ABSENT_IDS]
CATEGORIES = range(8)
RAISE_PRICES = "UPDATE products SET price = price + 1"
# The default of `CacheOptions.nearFor`. A near cache may serve the old value for this long after a confirmed invalidation.
NEAR_SECONDS = 1


class Difference(NamedTuple):
    instance: str
    cache: str
    key: str
    cached: str | None
    stored: str | None


def name(product: int) -> str:
    """Returns a string key with characters that SQL or JSON must escape."""
    return f'Käthe\'s "lamp" \\ {product}'


def code(product: int) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_OID, str(product)))


def insert_sql(ids: Iterable[int], price: int = 100) -> str:
    rows = [f"({product}, {product % len(CATEGORIES)}, {price}, $${name(product)}$$, '{code(product)}')" for product in ids]
    return f"INSERT INTO products VALUES {', '.join(rows)}"


def triggers_sql(cache: str, column: str, table: str = "products") -> str:
    """Connects a cache to the function in `hand-written.sql`."""
    return f"""
        CREATE TRIGGER {cache}_changed AFTER INSERT OR UPDATE OR DELETE ON {table}
            FOR EACH ROW EXECUTE FUNCTION peercache_changed('{cache}', 'key', '{column}');
        CREATE TRIGGER {cache}_truncated AFTER TRUNCATE ON {table} EXECUTE FUNCTION peercache_changed('{cache}', 'all')
    """


def stored_values(service: Service) -> dict[str, dict[str, str | None]]:
    """Returns the value that each cache must have for each key."""
    rows = [json.loads(row) for row in service.database.execute("SELECT to_json(products) FROM products ORDER BY id")]

    def prices(column: str, keys: Iterable[str]) -> dict[str, str | None]:
        found = {str(row[column]): str(row["price"]) for row in rows}
        return {key: found.get(key) for key in keys}

    def listing(category: int) -> str:
        return ",".join(f"{row['id']}:{row['price']}" for row in rows if row["category"] == category)

    products = prices("id", map(str, IDS))
    return {
        "products": products,
        "offers": products,
        "names": prices("name", map(name, IDS)),
        "codes": prices("code", map(code, IDS)),
        "lists": {str(category): listing(category) for category in CATEGORIES},
        "pages": {key: price or "not found" for key, price in products.items()},
    }


def differences(service: Service) -> list[Difference]:
    """Reads every key on every instance, which also caches it again."""
    found = []
    for cache, stored in stored_values(service).items():
        for instance in service.instances:
            if cache == "offers" and instance.release not in ("next", "canary"):
                continue
            values = instance.request("get", cache=cache, keys=list(stored))
            for key, value in zip(stored, values, strict=True):
                if value != stored[key]:
                    found.append(Difference(instance.name, cache, key, value, stored[key]))
    return found


def warm(service: Service) -> None:
    """Reads until no read needs a load. An uncached value would be fresh without the feed."""

    def is_cached() -> bool:
        loads = service.total("loads")
        differences(service)
        return service.total("loads") == loads

    wait_until("every value is cached", is_cached)


def expect_fresh(service: Service, rows: str = "true") -> None:
    """Waits until the feed has acknowledged the rows that meet an SQL condition. After that, only near caches may lag behind."""
    with service.database.session() as session:
        wait_until("the feed has acknowledged the changes", lambda: not session.execute(f"SELECT id FROM peercache_changes WHERE {rows}"))
    if differences(service):
        time.sleep(NEAR_SECONDS)
        if stale := differences(service):
            raise Failure(f"{len(stale)} values are stale although their changes were acknowledged, such as {stale[:5]}")
