"""Users of the example shop, who know which of their sessions must exist."""

import itertools
import json
import random
from collections.abc import Callable
from functools import partial

import web
from load import Failed, Problem, with_retries

POD_PORT = 8080
PRODUCT_COUNT = 100
SESSIONS_MAX = 2_000
SAMPLE_SIZE = 20


class ShopUsers:
    def __init__(self, host: str, port: int) -> None:
        self._host = host
        self._port = port
        self._numbers = itertools.count()
        # The user's name and the cookie of each acknowledged login.
        self._sessions: list[tuple[str, str]] = []
        self._views = 0

    def actions(self) -> list[Callable[[], None]]:
        return [self._add_session, self._check_session, self._log_in_and_out, self._count_view, self._read_product]

    def store(self, count: int) -> None:
        for _ in range(count):
            self._sessions.append(with_retries(self._log_in))

    def count_lost(self) -> tuple[int, int]:
        """Returns the numbers of lost sessions and of all sessions, and forgets the lost ones."""
        total = len(self._sessions)
        self._sessions = [(name, cookie) for name, cookie in self._sessions if with_retries(partial(self._user, cookie)) == name]
        return total - len(self._sessions), total

    def is_serving(self) -> bool:
        """Returns whether a sample of session lookups gets answers instead of errors."""
        try:
            for _, cookie in self._sessions[-SAMPLE_SIZE:]:
                self._user(cookie)
        except Failed:
            return False
        return True

    def member_count(self, address: str) -> int | None:
        """Returns None if the instance is not ready."""
        try:
            statistics = json.loads(web.request(address, POD_PORT, "GET", "/stats", {}).body)
        except Failed:
            return None
        return int(statistics["memberCount"]) if statistics["isReady"] else None

    def _request(self, method: str, path: str, cookie: str = "", expected: tuple[int, ...] = (200,)) -> web.Response:
        return web.request(self._host, self._port, method, path, {"Cookie": cookie} if cookie else {}, expected)

    def _log_in(self) -> tuple[str, str]:
        name = f"user-{next(self._numbers)}"
        return name, self._request("POST", f"/session?name={name}", expected=(204,)).cookie

    def _user(self, cookie: str) -> str | None:
        response = self._request("GET", "/session", cookie, expected=(200, 401))
        return str(json.loads(response.body)["name"]) if response.status == 200 else None

    def _add_session(self) -> None:
        if len(self._sessions) < SESSIONS_MAX:
            self._sessions.append(self._log_in())
        else:
            self._check_session()

    def _check_session(self) -> None:
        name, cookie = random.choice(self._sessions)
        if self._user(cookie) != name:
            raise Problem("denied", f"the session of {name} was not found")

    def _log_in_and_out(self) -> None:
        name, cookie = self._log_in()
        self._request("DELETE", "/session", cookie, expected=(204,))
        if self._user(cookie) is not None:
            raise Problem("undone", f"{name} is still logged in after the logout")

    def _count_view(self) -> None:
        previous = self._views
        self._views = json.loads(self._request("POST", "/views/1").body)["count"]
        if self._views <= previous:
            raise Problem("wrong", f"the counter went from {previous} to {self._views}")

    def _read_product(self) -> None:
        self._request("GET", f"/products/{random.randint(1, PRODUCT_COUNT)}")
