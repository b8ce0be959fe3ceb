# SPDX-License-Identifier: Apache-2.0
"""The Python doors of TestDoors. Arguments: Space or Data, ADDRESS, SPACE.

Each line of the input is a doorCall, and gets a doorResult as its answer. Names and values are in base64."""

from __future__ import annotations

import base64
import json
import sys
from typing import Any

import evensong


def show(entry: evensong.Entry) -> dict[str, Any]:
    value = entry.value if isinstance(entry.value, bytes) else json.dumps(entry.value).encode()
    return {"Key": entry.key, "Bytes": base64.b64encode(value).decode(), "TTL": entry.ttl or 0}


def carry_out(data: evensong.Data, call: dict[str, Any]) -> dict[str, Any]:
    name, key = (base64.b64decode(call[field]).decode(errors="surrogateescape") for field in ("Map", "Key"))
    if call["Do"] == "put":
        raw = base64.b64decode(call["Value"])
        value = raw if call["Kind"] == "bytes" else raw.decode() if call["Kind"] == "text" else json.loads(raw)
        data.put(name, key, value, ttl=call["TTL"] or None)
    elif call["Do"] == "get":
        entry = data.entry(name, key)
        return {"Entries": [show(entry)] if entry else []}
    elif call["Do"] == "list":
        return {"Entries": [show(entry) for entry in data.entries(name, prefix=key)]}
    elif call["Do"] == "delete":
        data.delete(name, key)
    else:
        return {"Deleted": data.delete_prefix(name, key)}
    return {}


def main(door: str, address: str, space: str) -> None:
    if door == "Space":  # the timeouts are doorTimeout
        data: evensong.Data = evensong.Space(address, space, timeout=60)
    else:
        data = evensong.Data(evensong.connect(address, timeout=60), space)
    for line in sys.stdin:
        try:
            result = carry_out(data, json.loads(line))
        except evensong.DataError as e:
            result = {"Refused" if e.outcome == "invalid" else "Failed": repr(e)}
        except ValueError as e:
            result = {"Refused": str(e)}
        except Exception as e:  # the test reports it with its call
            result = {"Failed": repr(e)}
        print(json.dumps(result), flush=True)


main(*sys.argv[1:])
