"""A mutating admission webhook that adds a currency to a ConfigMap."""

import base64

from server import Json, Request, serve

PATCH = b'[{"op": "add", "path": "/data/currency", "value": "EUR"}]'


def answer(_request: Request, review: Json) -> Json:
    asked = review.pop("request")
    review["response"] = {
        "uid": asked["uid"],
        "allowed": True,
        "patchType": "JSONPatch",
        "patch": base64.b64encode(PATCH).decode(),
    }
    return review


serve(("127.0.0.1", 9443), answer)
