"""visitor.py HOST ADDRESS...: requests a page from each address until SIGTERM, and then prints for
each how many requests were served, which have failed, and the longest wait."""

import http.client
import json
import signal
import sys
import threading
import time

PAUSE_SECONDS = 0.05
# What a person would wait for a page.
TIMEOUT_SECONDS = 8
stopping = threading.Event()


def visit(address, result):
    while not stopping.wait(PAUSE_SECONDS):
        began = time.monotonic()
        connection = http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS)
        try:
            connection.request("GET", "/", headers={"Host": sys.argv[1]})
            outcome = connection.getresponse().status
        except (OSError, http.client.HTTPException) as error:
            outcome = repr(error)
        connection.close()
        result["longest"] = max(result["longest"], round(time.monotonic() - began, 1))
        if outcome == 200:
            result["served"] += 1
        else:
            result["failed"].append(outcome)


results = {address: {"served": 0, "failed": [], "longest": 0} for address in sys.argv[2:]}
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
threads = [threading.Thread(target=visit, args=item) for item in results.items()]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
print(json.dumps(results))
