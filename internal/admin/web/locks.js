// SPDX-License-Identifier: Apache-2.0

// The locks and elections of a space, as "evensong locks" shows them. Each is a map, whose oldest entry holds it.

import { entries, now } from "./api.js";
import { frozen } from "./data.js";
import { $, count, duration, empty, fill, make, number, say } from "./dom.js";
import { Pager } from "./pager.js";
import { decode, shorten, write } from "./text.js";

const rows = 8; // of a page
const mostEntries = 1000; // of one lock: the daemon's longest list
const mostWaiters = 5; // that are named
const entryBytes = 200; // of a program's name, and about those of its whole entry

// changes tells when the reader wants another page.
export const changes = new EventTarget();
const pages = new Pager("locks", "locks", () => changes.dispatchEvent(new Event("list")));

// total shows the locks of all spaces, from the status of the page's daemon.
export function total({ data }) {
  say($("locks-total"), !data.locks ? ""
    : `In all spaces, programs hold ${count(data.locks, "lock")}, with ${count(data.lock_waiters, "waiter")}.`);
}

// ask shows the chosen page. It returns about how many bytes that took.
export async function ask(space) {
  const none = space === "etcd" ? "Locks of etcd's clients are among their keys." : "There are none.";
  const page = await pages.load((last) => (space ? read(space, last?.map) : { entries: [] }), none);
  write($("locks-space"), shorten(space, 64));
  $("locks-table").hidden = !page.entries.length;
  fill($("locks"), page.entries, (l) => l.map, row, update);
  return page.entries.reduce((sum, l) => sum + l.line.length * entryBytes, 0);
}

async function read(space, after) {
  const found = [];
  for (const prefix of ["lead:", "lock:"]) {
    found.push(...(await entries([space], { prefix, after, limit: rows + 1 })).entries);
  }
  const locks = found.slice(0, rows).filter((l) => l.map && !l.machine);
  for (const l of locks) {
    // The keys are random, so only the whole list shows the order.
    const all = l.size > mostEntries ? { more: true, entries: [] }
      : await entries([space, l.map], { limit: mostEntries, raw: true, cut: entryBytes });
    l.line = all.entries.sort((a, b) => (a.version < b.version ? -1 : 1));
    l.crowded = all.more;
  }
  return { entries: locks.filter((l) => l.crowded || l.line.length), more: found.length > rows };
}

// program returns the name of an entry's program. Unless it has chosen one, that has its host and its process.
function program(entry) {
  let name = decode(atob(entry.bytes ?? ""), entry.size);
  try {
    const value = JSON.parse(name);
    if (typeof value === "string") name = value;
  } catch {
    // A long name is cut, and an import can have written any bytes.
  }
  if (/^[0-9a-f]{32}(@|$)/.test(entry.key)) name = name.replace(/^(\S+) (\d+)$/, "$1 process $2"); // Python's form
  return shorten(name, 80) || "no name";
}

function state(entry) {
  if (frozen) return "last known; it may have ended"; // without a quorum, no entry ends
  if (entry.permanent) return "a permanent entry; evensong lock --break deletes it";
  if (entry.ttl && entry.key.startsWith("!broken/")) return `broken; passes on in ${duration(entry.ttl)}`;
  const asked = /@(\d{1,10})$/.exec(entry.key);
  return asked ? `asked ${duration(Math.max(now() / 1000 - asked[1], 0))} ago` : "";
}

function row(lock) {
  const tr = make("tr"), name = make("th", "", tr);
  name.scope = "row";
  write(make("span", "text", name), shorten(lock.map.slice("lock:".length), 64));
  say(make("span", "detail", name), lock.map.startsWith("lead:") ? "election" : "lock");
  for (const title of ["holder", "waiters"]) {
    const cell = make("td", "", tr);
    cell.dataset.name = title;
    make("ol", "", cell);
    make("span", "detail", cell);
  }
  return tr;
}

function update(tr, lock) {
  const [, holder, waiters] = tr.cells, line = lock.crowded ? [] : lock.line, rest = line.length - 1 - mostWaiters;
  programs(holder, line.slice(0, 1), lock.crowded ? "Too many wait to find it here. Use: evensong locks" : "");
  programs(waiters, line.slice(1, 1 + mostWaiters), lock.crowded ? `${number(mostEntries)} or more`
    : rest > 0 ? `and ${number(rest)} more` : line.length > 1 ? "" : "none");
}

function programs(cell, line, note) {
  fill(cell.firstChild, line, (e) => e.key, () => {
    const li = make("li");
    make("span", "text", li);
    make("span", "detail", li);
    return li;
  }, (li, e) => {
    write(li.firstChild, program(e));
    say(li.lastChild, state(e));
  });
  say(cell.lastChild, note);
}

// leave removes the locks of the space that the reader leaves.
export function leave() {
  pages.reset();
  empty($("locks"));
  write($("locks-space"), "");
}

export function clear() {
  leave();
  say($("locks-total"), "");
}
