"""Libraries for caching, locks and rate limits, each used as its users do. The arguments: a library's name, and the port."""
import asyncio
import sys
import threading
import time

name, port = sys.argv[1], int(sys.argv[2])
url = f"redis://127.0.0.1:{port}"
passed = failed = 0


def check(what, found, expected):
    global passed, failed
    if found == expected:
        passed += 1
    else:
        failed += 1
        print(f"{what}: {found!r}, expected {expected!r}")


def beaker():
    from beaker.cache import CacheManager

    cache = CacheManager(type="ext:redis", url=f"{url}/3").get_cache("pages", expire=60)
    loads, began = [], time.monotonic()

    def load():
        loads.append(1)
        time.sleep(0.1)
        return {"a": 1}

    values = []
    threads = [threading.Thread(target=lambda: values.append(cache.get("k", createfunc=load))) for _ in range(5)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    check("value", values, [{"a": 1}] * 5)
    check("loads", len(loads), 1)
    # The lock of the one that loaded is gone, not kept for its life of 15 minutes.
    cache.remove_value("k")
    check("again", cache.get("k", createfunc=load), {"a": 1})
    check("nobody waited for a lock that was released", time.monotonic() - began < 60, True)


def flask_limiter():
    from flask import Flask
    from flask_limiter import Limiter

    for strategy in ("fixed-window", "sliding-window-counter", "moving-window"):
        app = Flask(strategy)
        Limiter(lambda: strategy, app=app, storage_uri=f"{url}/4", default_limits=["3 per hour"], strategy=strategy)
        app.route("/")(lambda: "ok")
        check(strategy, [app.test_client().get("/").status_code for _ in range(5)], [200, 200, 200, 429, 429])


def cashews():
    from cashews import Cache

    async def run():
        cache = Cache()
        cache.setup(f"{url}/5")
        calls = []

        @cache(ttl="1m", key="user:{id}")
        async def user(id):
            calls.append(id)
            return {"id": id}

        check("values", [await user(1), await user(1), await user(2)], [{"id": 1}, {"id": 1}, {"id": 2}])
        check("calls", calls, [1, 2])
        async with cache.lock("job", expire=10):
            check("locked", await cache.is_locked("job"), True)
        check("unlocked", await cache.is_locked("job"), False)
        check("counter", [await cache.incr("n"), await cache.incr("n", 4)], [1, 5])

        @cache.rate_limit(limit=2, period="10s", ttl="10s", key="calls")
        async def limited():
            return 1

        check("allowed", [await limited(), await limited()], [1, 1])
        try:
            await limited()
            check("limited", False, True)
        except Exception as error:
            check("limited", type(error).__name__, "RateLimitError")

        @cache(ttl="1m", key="friends:{id}", tags=["people"])
        async def friends(id):
            calls.append("friends")
            return [id]

        check("by tag", [await friends(1), await friends(1)], [[1], [1]])
        await cache.delete_tags("people")
        await friends(1)
        check("removed by tag", calls.count("friends"), 2)
        calls[:] = [call for call in calls if call != "friends"]
        await cache.delete_match("user:*")
        await user(1)
        check("removed", calls, [1, 2, 1])
        await cache.close()

    asyncio.run(run())


def requests_cache():
    from http.server import BaseHTTPRequestHandler, HTTPServer

    from requests_cache import CachedSession, RedisCache

    asked = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            asked.append(self.path)
            self.send_response(200)
            self.end_headers()
            self.wfile.write(self.path.encode())

        def log_message(self, *_):
            pass

    server = HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    page = f"http://127.0.0.1:{server.server_port}/"
    session = CachedSession(backend=RedisCache("pages", host="127.0.0.1", port=port), expire_after=60)
    check("text", [session.get(page + path).text for path in ("a", "a", "b")], ["/a", "/a", "/b"])
    check("asked", asked, ["/a", "/b"])
    check("from the cache", session.get(page + "a").from_cache, True)
    check("listed", len(session.cache.responses), 2)
    session.cache.delete(urls=[page + "a"])
    check("removed", (session.get(page + "a").text, asked), ("/a", ["/a", "/b", "/a"]))
    session.cache.clear()
    check("cleared", len(session.cache.responses), 0)
    server.shutdown()


def python_redis_lock():
    import redis
    import redis_lock

    clients = [redis.Redis(port=port, db=6) for _ in range(4)]
    order = []

    def work(client, number):
        with redis_lock.Lock(client, "job", expire=30):
            order.append(number)
            time.sleep(0.05)
            order.append(number)

    threads = [threading.Thread(target=work, args=pair) for pair in zip(clients, range(4))]
    began = time.monotonic()
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    check("one after the other", order[::2], order[1::2])
    check("told when it was free", time.monotonic() - began < 20, True)
    lock, other = redis_lock.Lock(clients[0], "job", expire=5, auto_renewal=True), redis_lock.Lock(clients[1], "job", expire=5)
    check("taken", (lock.acquire(), other.acquire(blocking=False), other.acquire(timeout=1)), (True, False, False))
    lock.extend(60)
    check("extended", clients[0].ttl("lock:job") > 50, True)
    lock.release()
    check("free", (other.acquire(timeout=1), other.release()), (True, None))
    lock.acquire()
    other.reset()
    check("reset", other.acquire(blocking=False), True)


{"beaker": beaker, "flask-limiter": flask_limiter, "cashews": cashews, "requests-cache": requests_cache,
 "python-redis-lock": python_redis_lock}[name]()
print(f"{passed} passed, {failed} failed")
sys.exit(failed != 0)
