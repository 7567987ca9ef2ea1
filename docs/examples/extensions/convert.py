"""The conversion webhook of drinks.yaml: the field cost of v1 is called price in v2."""

from server import Json, Request, serve


def answer(_request: Request, review: Json) -> Json:
    asked = review.pop("request")
    version = asked["desiredAPIVersion"]
    old, new = ("cost", "price") if version == "example.com/v2" else ("price", "cost")

    for drink in asked["objects"]:
        drink["apiVersion"] = version
        if old in drink:
            drink[new] = drink.pop(old)

    review["response"] = {
        "uid": asked["uid"],
        "result": {"status": "Success"},
        "convertedObjects": asked["objects"],
    }
    return review


serve(("127.0.0.1", 9444), answer)
