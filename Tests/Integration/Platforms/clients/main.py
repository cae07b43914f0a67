"""The program of the client container. It reads one call per line as a JSON array, answers with one line, and ends with its input.

    main.py shop HOST PORT
    main.py redis HOST PASSWORD ADMIN-TOKEN
"""

import json
import sys

from load import Load, Problem
from redis_users import RedisUsers
from shop_users import ShopUsers


def main() -> None:
    kind, host, *settings = sys.argv[1:]
    users = ShopUsers(host, int(settings[0])) if kind == "shop" else RedisUsers(host, *settings)
    load = Load([])
    for line in sys.stdin:
        name, *arguments = json.loads(line)
        result = None
        try:
            if name == "start_load":
                load = Load(users.actions())
            elif name == "stop_load":
                result = load.stop()
            else:
                result = getattr(users, name)(*arguments)
        except Problem as problem:
            print(json.dumps({"error": str(problem)}), flush=True)
        else:
            print(json.dumps({"result": result}), flush=True)


main()
