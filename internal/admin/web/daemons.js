// SPDX-License-Identifier: Apache-2.0

// The daemons: the state of each, and their common state.

import { $, bytes, count, duration, empty, fill, list, make, number, rate, say } from "./dom.js";
import * as findings from "./findings.js";
import * as ring from "./ring.js";

let before = new Map(); // counters of the last answer, by the daemon's ID
let few = 16; // daemons to list
let last = null; // the last argument of show
let slowest = new Map(); // the clients with the longest queues, by daemon

// slow returns the clients with the longest queues, by daemon.
export const slow = () => slowest;

// rates returns a daemon's counters per second since its last answer, by its own clock; null for the first answer.
function rates(s) {
  const now = {
    time: s.uptime_seconds, sent: s.packets.sent, ordered: s.order.delivered_messages, delivered: s.clients.deliveries,
  };
  const last = before.get(s.id);
  if (!last || last.time >= now.time) {
    if (!last) before.set(s.id, now);
    return last?.rates ?? null;
  }
  const per = (name) => Math.max(0, now[name] - last[name]) / (now.time - last.time);
  now.rates = { sent: per("sent"), ordered: per("ordered"), delivered: per("delivered") };
  before.set(s.id, now);
  return now.rates;
}

// delay formats a short time.
function delay(seconds) {
  if (seconds >= 1) return `${Number(seconds.toFixed(1))}\u00a0s`;
  return `${(seconds * 1000).toFixed(seconds < 0.01 ? 1 : 0)}\u00a0ms`;
}

// describe returns the state of a daemon for the table. own is the status of the daemon that serves the page.
function describe({ name, answer, error, unasked }, own, found) {
  const d = { name, status: answer, rates: answer ? rates(answer) : null, kind: "", mark: "", text: "connected", missing: false };
  const finding = findings.of(name, found);
  if (answer) {
    if (answer.draining) d.text = `is being drained; ${count(answer.draining.sessions, "client")} left`;
    if (finding) Object.assign(d, { kind: "bad", mark: "!", text: finding.summary });
  } else if (own.members.some((m) => m.name === name)) {
    Object.assign(d, { kind: "bad", mark: "?", text: error.error, mute: !unasked });
  } else {
    const why = error.error.replace(`daemon ${name} is `, ""); // it has the time, which the plain finding lacks
    const text = finding && finding.kind !== "missing" ? finding.summary : why;
    Object.assign(d, { kind: "bad", mark: "×", text, missing: true });
  }
  return d;
}

// show shows the daemons. own is the status of the page's daemon, accepts says which updates its data accepts, and
// found are the findings. every is the time between two answers of the others, in seconds; zero: as often as own.
export function show(view) {
  last = view;
  const { all, own, accepts, found, every } = view;
  const daemons = all.map((d) => describe(d, own, found));
  const failure = found.find(findings.fails);
  const missing = daemons.filter((d) => d.missing).map((d) => d.name);
  slowest = new Map(daemons.filter((d) => d.status).map((d) => [d.name, d.status.slow.sessions]));
  const alarm = failure ? "Failure: " : missing.length ? `${missing.length} missing: ` : "";
  document.title = alarm + (own.cluster || "Evensong");
  say($("cluster"), own.cluster);
  const trouble = troubleOf(daemons, missing, own);
  const well = daemons.length === 1 ? "The daemon is running." : `All ${daemons.length} daemons are connected.`;
  headline((trouble || well) + (failure ? ` ${findings.title(failure)}.` : ""), trouble || failure);
  $("demo").hidden = !isDemo();
  say($("source"), `As daemon ${own.name} sees it` + (every ? `. It asks the others every ${duration(every)}` : ""));
  partition(own.partition, daemons);
  findings.show(found, daemons.length);
  facts(own, accepts);
  voters(own);
  ring.show(daemons);
  // If the table cannot show all daemons, it begins with those that have problems.
  const rows = daemons.length > few ? [...daemons.filter((d) => d.kind), ...daemons.filter((d) => !d.kind)] : daemons;
  $("more-daemons").hidden = daemons.length <= few;
  fill($("daemons"), rows.slice(0, few), (d) => d.name, row, (e, d) => {
    const [name, clients, sent, delivered] = e.cells;
    e.className = d.kind;
    say(name.lastChild, d.text);
    name.colSpan = d.status ? 1 : 4;
    for (const cell of [clients, sent, delivered]) cell.hidden = !d.status;
    say(clients, number((d.status?.clients.sessions ?? 0) + (d.status?.clients.etcd?.connected ?? 0)));
    say(sent, d.rates ? rate(d.rates.sent) : "–");
    say(delivered, d.rates ? rate(d.rates.delivered) : "–");
  });
}

// troubleOf says why not all daemons are known to be connected. It is empty if they are.
function troubleOf(daemons, missing, own) {
  const mute = daemons.filter((d) => d.mute).map((d) => d.name);
  const present = `${daemons.length - missing.length} of ${count(daemons.length, "daemon")}`;
  if (missing.length) return `${present} connected. Missing: ${list(missing)}.`;
  if (["gather", "commit", "recover"].includes(own.state)) return "The daemons are forming a new ring.";
  return mute.length ? `No answer from ${list(mute)}.` : "";
}

function headline(text, bad) {
  say($("headline"), text);
  $("headline").className = bad ? "bad" : "";
}

const isDemo = () => /^dev-\d+-\d+$/.test($("cluster").textContent);

// silent shows that the page gets no status. answer is the server's error, if one has answered. The last data stays.
export function silent(name, answer) {
  const none = isDemo() ? "The demo does not answer. If it has ended, open the address that the next one prints."
    : `Daemon ${name || "here"} does not answer. The page tries again.`;
  headline(answer || none, true);
  document.title = `No answer: ${$("cluster").textContent || "Evensong"}`;
}

// refused shows that the token has no right to see the daemons.
export function refused() {
  headline("This token shows only data.", false);
  say($("source"), "To see the daemons, add the word operate to its rights in the daemon's token file.");
}

// voters shows the voters and the size of all data.
function voters({ data, members }) {
  const state = (v) => (!members.some((m) => m.name === v.name) ? "not connected"
    : data.commits && !v.complete ? "not complete" : ""); // without a quorum, no voter counts as complete
  $("voters-line").hidden = !data.voters?.length;
  fill($("voters"), data.voters ?? [], (v) => v.name, () => make("li"), (e, v) => {
    say(e, state(v) ? `${v.name}: ${state(v)}` : v.name);
    e.className = state(v) ? "name bad" : "name";
  });
  const place = data.durability === "disk" ? "on disk" : "in memory";
  say($("usage"), `${bytes(data.bytes)} of ${bytes(data.limit)}, ${place}`);
}

function partition(p, daemons) {
  $("partition").hidden = !p;
  if (!p) return;
  const sides = new Map();
  for (const { name } of daemons) {
    const n = p.components[name] ?? 0;
    sides.set(n, [...(sides.get(n) ?? []), name]);
  }
  const text = [...sides.values()].map(list).join(" | ");
  say($("partition"), `An operator has partitioned the daemons: ${text}. It ends in ${duration(p.remaining_seconds)}.`);
}

// roundTrips describes pairs of a daemon's name and its round trip. Of many, it shows the range.
function roundTrips(trips) {
  const each = trips.map(([name, trip]) => `${name}\u00a0${delay(trip)}`).join(", ");
  if (each.length <= 100) return each;
  const times = trips.map(([, trip]) => trip);
  return `${delay(Math.min(...times))} to ${delay(Math.max(...times))}`;
}

// tokenTimeout describes the token timeout in force.
function tokenTimeout(host) {
  const text = delay(host.token_timeout_seconds);
  if (host.timers_round_trip_seconds) return `${text}, for round trips up to ${delay(host.timers_round_trip_seconds)}`;
  return text;
}

function facts(own, accepts) {
  const items = [];
  if (own.primary !== "unclaimed") items.push(["Primary component", own.primary]);
  items.push(["Replicated data", accepts]);
  const trips = Object.entries(own.round_trips_seconds ?? {});
  if (trips.length) items.push(["Round trips", roundTrips(trips)]);
  items.push(["Token timeout", tokenTimeout(own.host)]);
  if (own.data.lease) items.push(["Lease of locks", delay(own.data.lease)]);
  fill($("facts"), items, ([name]) => name, ([name]) => {
    const e = make("div");
    say(make("dt", "", e), name);
    make("dd", "", e);
    return e;
  }, (e, [, value]) => say(e.lastChild, value));
}

function row(d) {
  const e = make("tr"), name = make("th", "", e);
  name.scope = "row";
  say(make("span", "name", name), d.name);
  make("span", "detail", name);
  for (let i = 0; i < 3; i++) make("td", "number", e);
  return e;
}

$("more-daemons").addEventListener("click", () => {
  few = Infinity;
  show(last);
});

export function clear() {
  before = new Map();
  slowest = new Map();
  ring.clear();
  for (const id of ["daemons", "facts", "voters", "findings"]) empty($(id));
  for (const id of ["headline", "source", "cluster"]) say($(id), "");
  for (const id of ["partition", "demo", "voters-line", "more-findings"]) $(id).hidden = true;
  document.title = "Evensong";
}
