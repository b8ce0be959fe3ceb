# SPDX-License-Identifier: Apache-2.0
"""A web application that connects before its server forks. /N returns the process ID and the name of user N."""

import os

if os.environ.get("WORKER") == "gevent":
    from gevent import monkey

    monkey.patch_all()  # before the import, so that the threads of the space are greenlets

import evensong  # noqa: E402

space = evensong.Space(os.environ["EVENSONG_SERVER"], "web")
data = evensong.Data(evensong.connect(os.environ["EVENSONG_SERVER"]), "web")
space.put_ephemeral("state", "running", 1)
for i in range(8):
    data.put("users", str(i), "user%d" % i)


def app(request, respond):
    key = request["PATH_INFO"][1:]
    with space.lock("visits"):
        space.put("state", "visits", space.get("state", "visits", 0) + 1)
    try:
        name = "a worker has used the session of the master: %s" % data.get("users", key)
    except evensong.Error as e:
        name = space.get("users", key) if "fork" in str(e) else str(e)
    respond("200 OK", [])
    return [b"%d %b" % (os.getpid(), name.encode())]
