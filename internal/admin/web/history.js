// SPDX-License-Identifier: Apache-2.0

// Events from the histories of all daemons, newest first.

import { $, count, empty, fill, list, make, moment, say, sentence } from "./dom.js";

const most = 1000; // events that the page keeps
const near = 5000; // events of several daemons within this time are combined, in milliseconds
const often = 60_000; // an event that repeats within this time is combined, in milliseconds
const crowd = 4; // this many consecutive group changes become one line
const trouble = ["ring-left", "stall", "overload", "silence", "flapping", "lossy", "late", "cut", "packet-size",
  "network", "client", "damage", "loss"]; // unless it is over

const happened = new Map();
let shown = 12;

// A report's time is better with a higher rank. The clock of the page's own daemon is also that of the group events.
const estimated = 0, ofOther = 1, ofOwn = 2;

// changes adds the last membership changes from a status of some time. The history may not have them anymore.
export function changes(list, time) {
  for (const c of list) membership(c, time - c.age_seconds * 1000, estimated);
}

// membership adds a change. All its members report it. The best text has the fewest joined and gone daemons, because it
// is from the larger side. The best time can be from another report.
function membership(c, time, rank) {
  const gone = c.gone ?? [], joined = c.joined ?? [], members = c.members ?? [], causes = c.causes ?? [];
  const key = "ring " + c.ring, moved = gone.length + joined.length;
  if (!moved && members.length === 1) return; // a start has its own event
  const h = happened.get(key) ?? { key, rank: -1, moved: Infinity };
  happened.set(key, h);
  if (rank > h.rank) Object.assign(h, { rank, time, id: c.id ?? 0 });
  if (h.moved < moved || h.moved === moved && rank !== ofOwn) return;
  const parts = [];
  if (gone.length) parts.push(`${list(gone)} left`);
  if (joined.length) parts.push(`${list(joined)} joined ${list(members.filter((m) => !joined.includes(m)))}`);
  const reason = (x) => sentence(causes.length > 1 && x.daemons?.length ? `${list(x.daemons)}: ${x.reason}` : x.reason);
  Object.assign(h, {
    moved, kind: gone.length ? "bad gone" : "good",
    text: parts.join("; ") || "The same daemons formed a new ring",
    detail: [`Connected: ${list(members)}`, ...causes.map(reason)],
  });
}

// events adds a daemon's events. Each daemon reports all groups, so the group events of one daemon are enough.
export function events(daemon, all, here) {
  for (const e of all) {
    const time = Date.parse(e.time);
    if (e.kind === "membership") {
      membership(e, time, here ? ofOwn : ofOther);
    } else if (e.kind !== "group") {
      single(daemon, e, time);
    } else if (here) {
      const key = `${daemon} ${e.id}`;
      happened.set(key, { key, time, id: e.id, kind: "", group: e.group, text: `${e.group}: ${e.text}`, detail: [] });
    }
  }
}

// single adds an event of one daemon. If others have reported the same event, it adds the daemon to them.
function single(daemon, e, time) {
  const same = [...happened.values()].find((h) =>
    h.said === e.text && h.client === e.client && Math.abs(h.time - time) < near && !h.daemons.includes(daemon));
  if (same) {
    same.daemons = [...same.daemons, daemon].sort();
    return;
  }
  const bad = !e.over && trouble.includes(e.kind) || e.unclean || ["refused", "failed"].includes(e.result);
  const key = `${daemon} ${e.id}`;
  happened.set(key, {
    key, time, id: e.id, kind: bad ? "bad" : "", said: e.text, daemons: [daemon], client: e.client, by: e.by,
    fault: e.kind === "ring-left",
  });
}

// words returns the text of an event. In many texts, the names of the daemons replace "the daemon" at the beginning.
function words(h) {
  if (!h.said) return { ...h, detail: [...h.detail] };
  const who = (h.daemons.length > 1 ? "daemons " : "daemon ") + list(h.daemons);
  // The verb agrees with one daemon, so several become "each of the daemons".
  const subject = h.daemons.length > 1 && /^the daemon \w+s\b/.test(h.said) ? "each of the " + who : who;
  const about = h.said.startsWith("the daemon ");
  const text = sentence(about ? subject + h.said.slice("the daemon".length) : h.said);
  const detail = [h.client, about ? "" : "at " + who, h.by ? "by " + h.by : ""].filter(Boolean).join(", ");
  return { ...h, text, detail: detail ? [h.client ? detail : sentence(detail)] : [] };
}

// lines returns the events to show. It combines group changes, and the repeats of an event between two membership
// changes, because they would hide the other events.
function lines(newest) {
  const out = [];
  let change = null; // the last membership change; the next events in the list are earlier
  const repeats = new Map(); // the lines since that change, by their event
  for (let i = 0; i < newest.length; ) {
    const h = newest[i], event = h.said && JSON.stringify([h.said, h.client, h.by, h.daemons]);
    const line = repeats.get(event);
    let end = i + 1;
    while (h.group && newest[end]?.group) end++;
    const run = newest.slice(i, end);
    i = end;
    if (run.length >= crowd) {
      const groups = new Set(run.map((x) => x.group)).size;
      out.push({ ...h, key: "crowd " + run.at(-1).key, text: `${run.length} changes of ${count(groups, "group")}`, run });
    } else if (h.fault && change && change.time - h.time < near) { // the reason for that change
      const { text, detail } = words(h);
      change.detail.push(detail.length ? `${text} (${list(detail).replace("At", "at")})` : text);
    } else if (line && line.since - h.time < often) {
      Object.assign(line, { key: h.key, since: h.time, times: line.times + 1 });
    } else {
      out.push(...run.map((x) => ({ ...words(x), since: x.time, times: 1 })));
      if (event) repeats.set(event, out.at(-1));
      if (h.moved === undefined) continue;
      change = out.at(-1);
      repeats.clear();
    }
  }
  return out;
}

export function show() {
  // Times have only milliseconds here. The IDs of a daemon's events rise.
  const newest = [...happened.values()].sort((a, b) => b.time - a.time || b.id - a.id);
  for (const old of newest.splice(most)) happened.delete(old.key);
  const all = lines(newest);
  $("no-changes").hidden = all.length > 0;
  $("more-changes").hidden = all.length <= shown;
  fill($("changes"), all.slice(0, shown), (h) => h.key, create, update);
}

function create(h) {
  const e = make("li");
  make("time", "", e);
  if (h.run) {
    const details = make("details", "", e);
    make("summary", "", details);
    make("ul", "", details);
  } else {
    make("span", "name", e);
    make("div", "", e);
  }
  return e;
}

function update(e, h) {
  const [time, text, detail] = e.children;
  e.className = h.kind;
  time.dateTime = new Date(h.time).toISOString();
  say(time, moment(h.time));
  if (h.run) {
    say(text.firstChild, h.text);
    fill(text.lastChild, h.run.slice(0, 50), (x) => x.key, () => make("li", "name"), (li, x) => say(li, x.text));
  } else {
    say(text, h.text);
    const repeats = h.times > 1 ? [`${count(h.times, "time")} since ${moment(h.since)}`] : [];
    fill(detail, [...h.detail, ...repeats], (x) => x, () => make("span", "detail name"), say);
  }
}

$("more-changes").addEventListener("click", () => {
  shown = Math.min(shown * 4, most);
  show();
});

export function clear() {
  happened.clear();
  shown = 12;
  empty($("changes"));
}
