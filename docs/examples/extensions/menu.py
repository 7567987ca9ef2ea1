"""menu.py ADDRESS: an aggregated API server. It answers one path with a menu, and all others with
an empty discovery document.

It believes the header X-Remote-User from any caller. A real server must first check that the caller
has the client certificate front-proxy-client."""

import sys

from server import Json, Request, serve


def answer(request: Request, _body: Json) -> Json:
    if request.path.endswith("/today"):
        return {"soup": "tomato", "for": request.headers["X-Remote-User"]}
    return {
        "apiVersion": "v1",
        "kind": "APIResourceList",
        "groupVersion": "menu.example.com/v1",
        "resources": [],
    }


if len(sys.argv) != 2:
    sys.exit("usage: menu.py ADDRESS")
serve((sys.argv[1], 9445), answer)
