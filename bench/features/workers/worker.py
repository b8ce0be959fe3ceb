# SPDX-License-Identifier: Apache-2.0
"""Does one job of the benchmark "features" with the Python package. processes.go describes the dialog."""

import itertools
import sys

import evensong

address, feature, name = sys.argv[1:4]
count, size, repeat, window = map(int, sys.argv[4:])
keys, value = [f"k{i:06}" for i in range(count)], "x" * size


def message() -> None:
    data = value.encode()
    for left in range(count, 0, -window):
        for _ in range(min(left, window)):
            session.multicast(data, name)
        for _ in range(min(left, window)):
            session.receive()


def rewrite(tx: evensong.Transaction) -> None:
    for key, old in tx.get_many("m", keys).items():
        tx.put("m", key, old)


def hold(lock) -> None:
    with lock:
        pass


def expect(got: int, want: int) -> None:
    if got != want:
        sys.exit(f"got {got} keys or bytes, want {want}")


if feature == "message":
    session = evensong.connect(address, membership=False)
    session.join(name)
else:
    space = evensong.Space(address, name)
if feature == "watch":
    changes = space.watch("m", synced=True)
    next(changes)
operation = {
    "message": message,
    "put": lambda: space.put("m", keys[0], value),
    "get": lambda: expect(len(space.get("m", keys[0])), size),
    "list": lambda: expect(len({e.key: e.value for e in space.entries("m")}), count),
    "watch": lambda: expect(len([e.value for e in itertools.islice(changes, count)]), count),
    "transaction": lambda: space.transact(rewrite),
    "lock": lambda: hold(space.lock(name)),
    "election": lambda: hold(space.lead(name)),
}[feature]
print("ready", flush=True)
input()
for _ in range(repeat):
    operation()
print("done", flush=True)
sys.stdin.read()
