"""HTTP requests. Each has its own connection, so a Service spreads them over its pods. None is retried."""

import http.client
from dataclasses import dataclass

from load import Failed

TIMEOUT_SECONDS = 10


@dataclass(frozen=True)
class Response:
    status: int
    body: str
    cookie: str


def request(host: str, port: int, method: str, path: str, headers: dict[str, str], expected: tuple[int, ...] = (200,)) -> Response:
    connection = http.client.HTTPConnection(host, port, timeout=TIMEOUT_SECONDS)
    try:
        connection.request(method, path, headers=headers)
        answer = connection.getresponse()
        response = Response(answer.status, answer.read().decode(), answer.getheader("Set-Cookie", "").partition(";")[0])
    except (OSError, http.client.HTTPException) as error:
        raise Failed(f"{method} {path}: {error!r}") from error
    finally:
        connection.close()
    if response.status not in expected:
        raise Failed(f"{method} {path}: {response.status} {response.body}")
    return response
