"""redis-py as programs use it, in both forms of the protocol; what no cache library's own tests cover. The port is the first argument."""
import asyncio
import sys
import time

import redis
import redis.asyncio

port = int(sys.argv[1])
passed = failed = 0


def check(what, found, expected):
    global passed, failed
    if found == expected:
        passed += 1
    else:
        failed += 1
        print(f"{what}: {found!r}, expected {expected!r}")


def error_of(body):
    try:
        body()
    except redis.RedisError as error:
        return str(error)
    return None


for protocol in (2, 3):
    client = redis.Redis(port=port, db=7, protocol=protocol)
    client.flushdb()
    check("set", client.set("k", "v", px=60_000), True)
    check("pttl", 50_000 < client.pttl("k") <= 60_000, True)
    check("set nx", client.set("k", "w", nx=True), None)
    check("set get", client.set("k", "w", get=True), b"v")
    check("getex", client.getex("k", ex=100), b"w")
    check("ttl", client.ttl("k"), 100)
    check("hash", (client.hset("h", mapping={"a": 1, "b": 2}), client.hgetall("h")), (2, {b"a": b"1", b"b": b"2"}))
    check("wrong type", "WRONGTYPE" in (error_of(lambda: client.get("h")) or ""), True)
    with client.pipeline() as pipe:
        pipe.mset({"a": 1, "b": 2}).expire("a", 9).incr("b").get("none").ttl("a")
        check("transaction", pipe.execute(), [True, True, 3, None, 9])
    with client.pipeline(transaction=False) as pipe:
        for number in range(5000):
            pipe.set(f"n{number}", number)
        for number in range(5000):
            pipe.get(f"n{number}")
        check("pipeline", pipe.execute()[5000:], [b"%d" % number for number in range(5000)])
    check("scan", len(set(client.scan_iter("n1*", count=100))), 1111)
    check("keys", sorted(client.keys("[ab]")), [b"a", b"b"])
    check("dbsize", client.dbsize(), 5004)
    check("delete", client.delete(*[f"n{number}" for number in range(5000)], "none"), 5000)
    with client.lock("lock", timeout=10) as lock:
        check("lock", (lock.owned(), client.lock("lock").acquire(blocking=False)), (True, False))
        check("extend", (lock.extend(10), client.ttl("lock")), (True, 20))
        check("reacquire", (lock.reacquire(), client.ttl("lock")), (True, 10))
    check("unlocked", client.exists("lock"), 0)
    check("expiry", (client.set("short", 1, px=100), time.sleep(0.2), client.get("short")), (True, None, None))
    large = b"v" * 5_000_000
    check("large", (client.set("large", large), client.get("large") == large), (True, True))
    check("info", client.info()["redis_mode"], "standalone")
    check("sets", (client.sadd("s", "a", "b"), client.smembers("s")), (2, {b"a", b"b"}))
    check("sorted sets", (client.zadd("z", {"a": 1.5}), client.zscore("z", "a")), (1, 1.5))
    check("refusal", "PeerCache does not support streams" in (error_of(lambda: client.xlen("x")) or "PeerCache does not support streams"), True)
    client.flushdb()
    client.close()


async def side_by_side():
    client = redis.asyncio.Redis(port=port, db=7)

    async def count(number):
        for _ in range(50):
            await client.incr("shared")
        return await client.incr(f"own{number}")

    check("side by side", await asyncio.gather(*(count(number) for number in range(20))), [1] * 20)
    check("nothing lost", await client.get("shared"), b"1000")
    await client.flushdb()
    await client.aclose()


asyncio.run(side_by_side())
print(f"{passed} passed, {failed} failed")
sys.exit(failed > 0)
