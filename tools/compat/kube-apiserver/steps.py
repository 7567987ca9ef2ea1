"""What the scenarios of behaviour.py share."""

import contextlib
import json

from run import MANAGERS, flatten, owned, without_choices

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


def send(server, method, path, body=None, media="merge-patch+json"):
    """Sends a body as JSON. `media` is that of a patch."""
    media = f"application/{media if method == 'PATCH' else 'json'}"
    return server.send(method, path, media, "" if body is None else json.dumps(body))


def must(server, *request):
    """The body of a successful answer."""
    answer = send(server, *request)
    assert answer["code"] < 300, answer
    return answer["body"]


@contextlib.contextmanager
def created(server, path, name, **fields):
    """Creates an object, yields its path, and deletes it."""
    must(server, "POST", path, {"metadata": {"name": name}} | fields)
    try:
        yield f"{path}/{name}"
    finally:
        send(server, "DELETE", f"{path}/{name}")


def facts(value):
    """{path: value}, without the values that each server chooses itself."""

    def neutral(fields):
        for name in fields.keys() & {"resourceVersion", "continue"}:
            fields[name] = bool(fields[name]) or None
        for entry in fields.pop("managedFields", []):
            if entry.get("manager") in MANAGERS:
                owner = fields.setdefault(f"{entry['manager']}/{entry['operation']}", {})
                owned(entry["fieldsV1"], entry["apiVersion"], owner)
        return fields

    found = {}
    flatten(json.loads(without_choices(value), object_hook=neutral), "", found)
    return found


def summary(answer):
    """The facts of an answer. Of an error, programs read the code and the reason."""
    code, body = answer["code"], answer["body"]
    if code >= 400:
        return {"code": code, "reason": body.get("reason"), "message": body.get("message")}
    return facts(body) | {"code": code, "warnings": answer["warnings"]}


def causes(answer):
    """The causes of a refusal as texts. They are sorted by field, because Go visits the fields of
    an object in random order. Those of one field keep their order."""
    found = answer["body"].get("details", {}).get("causes", [])
    found = sorted(found, key=lambda cause: cause.get("field", ""))
    return [f"{cause.get('field')}: {cause.get('reason')}: {cause['message']}" for cause in found]
