// SPDX-License-Identifier: Apache-2.0

// The form for the token, and the times of the requests to the daemon. The other files show the answers.

import { Failed, Forgotten, get, now, setToken, token } from "./api.js";
import { $, moment, say } from "./dom.js";
import * as daemons from "./daemons.js";
import * as data from "./data.js";
import { fails, keyOf } from "./findings.js";
import * as history from "./history.js";
import * as lists from "./lists.js";
import * as locks from "./locks.js";

const patience = 3000; // for an answer, in milliseconds
const atOnce = 16; // the daemon asks so many others at a time
const brief = 500; // the headline waits so long for the other daemons
const dataRate = 25; // bytes in a millisecond: long keys and long lines of waiters are asked for less often

let here = ""; // the daemon that answers
let operates = true; // the token has the right to see the daemons
let newest = new Map(); // ID of the last event, by daemon
let groups = 20; // groups to list
let size = 1; // number of daemons
let asked = null; // the last answers of all daemons, their time, and the ring at that time
let asking = null; // the request to all daemons that is under way

const othersPatience = () => 3000 + 5000 * Math.ceil(size / atOnce); // the daemon waits up to 5 s for each turn

// allEvery is the time between two requests to all daemons of a large cluster. All daemons receive each answer, so the
// cost grows faster than their number. It is 4 s for 32 daemons, and about a minute for 128.
const allEvery = () => (size > atOnce ? 4 * size * size : 0);

// Each part of the page sends its own requests, so that a slow answer does not delay the others.
// A part with a copy shows the daemon's copy of the data.
const part = (id, every, ask, copy) =>
  ({ id, every, ask, copy, at: 0, failure: null, busy: false, again: false, timer: 0 });
const status = part("daemons-part", 2000, askStatus);
const others = [part("history-part", 4000, askHistory), part("clients-part", 4000, askClients), part("groups-part", 4000, askGroups)];
const dataPart = part("data-part", 4000, async () => pace(dataPart, await data.ask()), true);
const locksPart = part("locks-part", 4000, async () => pace(locksPart, await locks.ask(data.lockSpace)), true);
const cluster = [status, ...others], parts = [...cluster, dataPart, locksPart];

const pace = (p, bytes) => { p.every = Math.max(4000, bytes / dataRate); };

const ask = (path) => get(path, /^.v1.(all|daemons)/.test(path) ? othersPatience() : patience);

async function askStatus() {
  const back = !here || status.failure;
  const report = await ask("/v1/findings"); // "evensong dev" can let another daemon answer
  const own = report.daemons[0].answer, time = Date.parse(report.time);
  size = own.members.length + (own.missing?.length ?? 0);
  others[1].every = Math.max(4000, allEvery());
  const all = await askAll(own);
  here = own.name;
  newest = new Map(all.filter((d) => d.answer).map((d) => [d.name, d.answer.last_event]));
  daemons.show({ all, own, accepts: report.data, found: findings(report, own), every: allEvery() / 1000 });
  locks.total(own);
  // The history must not be ahead of the headline, so it takes only reports from the same ring.
  for (const { answer } of all) {
    if (answer?.ring === own.ring) history.changes(answer.changes, answer === own ? time : asked.time);
  }
  if (back) others.forEach(turn);
  else if (news().length) turn(others[0]);
}

// findings returns those of all daemons. If their answers are old, the report of this one replaces its part.
function findings(report, own) {
  if (asked.ring !== own.ring) return report.findings;
  if (asked.time + status.every / 2 > Date.parse(report.time)) return asked.findings;
  const merged = new Map(report.findings.map((f) => [keyOf(f), f]));
  for (const f of asked.findings) {
    const fresh = merged.get(keyOf(f)), daemons = f.daemons.filter((name) => name !== own.name);
    if (daemons.length) merged.set(keyOf(f), fresh ? { ...fresh, daemons: [own.name, ...daemons] } : { ...f, daemons });
  }
  return [...merged.values()].sort((a, b) => fails(b) - fails(a));
}

// askAll returns the status of all daemons. In a large cluster, it asks them seldom, and sooner after a membership
// change. A daemon that has just died delays their answers by seconds, so the page does not wait for those. Meanwhile,
// the status of this daemon says which ones are connected.
async function askAll(own) {
  if (!asking && (!asked || Date.now() - asked.at >= allEvery() / (asked.ring === own.ring ? 1 : 4))) {
    asking = ask("/v1/all/findings").then((a) => {
      asked = { all: a.daemons, findings: a.findings, time: Date.parse(a.time), at: Date.now(), ring: own.ring };
    });
    asking.catch(() => {}).then(() => { asking = null; });
  }
  await (asked ? Promise.race([asking, new Promise((go) => setTimeout(go, brief))]) : asking);
  if (!asked) throw new Forgotten();
  const connected = new Set(own.members.map((m) => m.name));
  return asked.all.map((d) => {
    if (d.name === own.name) return { name: d.name, answer: own };
    if (asked.ring === own.ring || connected.has(d.name) === Boolean(d.answer)) return d;
    const text = d.answer ? "not connected" : "connected; its figures follow";
    return { name: d.name, error: { error: text }, unasked: true };
  });
}

// askHistory requests events that the page does not have. It asks three daemons at a time, because a browser has few
// connections, and the other parts need some.
const last = new Map();
const news = () => [...newest.keys()].filter((name) => !(last.get(name) >= newest.get(name)));
async function askHistory() {
  const names = news(), failures = [], total = names.length;
  const askNext = async () => {
    for (let name; (name = names.shift()); ) await askEvents(name).catch((error) => failures.push(error));
  };
  await Promise.all([askNext(), askNext(), askNext()]);
  history.show();
  if (total && failures.length === total) throw failures[0];
}

async function askEvents(name) {
  const after = last.get(name);
  const limit = size > atOnce && name !== here && !after ? 20 : 200;
  const page = await ask(`/v1/daemons/${encodeURIComponent(name)}/events?limit=${limit}${after ? `&after=${after}` : ""}`);
  last.set(name, page.next);
  history.events(name, page.events, name === here);
  if (after && name === here && page.events.some((e) => e.kind === "membership")) again(status); // for the headline
}

async function askClients() {
  const { daemons: all } = await ask(`/v1/all/sessions?limit=${size > atOnce ? 10 : 100}`);
  lists.clients(all.filter((d) => d.answer), daemons.slow());
}

async function askGroups() {
  const page = await ask(`/v1/groups?${new URLSearchParams({ limit: groups, prefix: $("groups-prefix").value })}`);
  lists.groups(page, (name) => ask("/v1/groups/?name=" + encodeURIComponent(name)));
}

// turn sends a part's request, and repeats it after a pause. A hidden page sends none.
async function turn(p) {
  clearTimeout(p.timer);
  if (p.busy || document.hidden || !token() || !operates && cluster.includes(p)) return;
  Object.assign(p, { busy: true, again: false });
  let failure = null;
  try {
    await p.ask();
    p.at = Date.now();
  } catch (error) {
    failure = error;
  }
  p.busy = false;
  if (failure instanceof Forgotten) return turn(p);
  if (failure instanceof Failed && failure.status === 401) return forget(failure.message);
  if (failure instanceof Failed && failure.status === 403) return showOnlyData();
  p.failure = failure;
  p.timer = setTimeout(turn, p.again ? 0 : p.every, p);
  age();
}

// again sends a part's request at once, or after the one that is under way.
function again(p) {
  p.again = true;
  turn(p);
}

// showOnlyData is for a token without the right to operate. The page stops asking, because the daemon logs refusals.
function showOnlyData() {
  operates = false;
  for (const p of cluster) Object.assign(p, { at: 0, failure: null });
  for (const shown of [daemons, history, lists]) shown.clear();
  age();
}

// whyOld says why a part is not current. It is empty if the part is.
function whyOld(p) {
  const failure = status.failure ?? p.failure;
  const late = p.at && (failure || Date.now() - p.at > p.every + othersPatience()); // or the browser slept
  const at = status.failure && status.at ? Math.min(p.at, status.at) : p.at; // the history asks only after news
  const asOf = late ? `as of ${moment(at + now() - Date.now())}` : "";
  const error = !status.failure && p.failure instanceof Failed ? p.failure.message : "";
  const frozen = p.copy && data.frozen ? "This may be old: the daemon shows its own copy, and gets no updates." : "";
  return [asOf, error].filter(Boolean).join(". ") || frozen;
}

// age marks all parts that are not current.
function age() {
  $("ask").hidden = Boolean(token());
  $("shown").hidden = $("forget").hidden = $("simulator").hidden =
    !token() || !(status.at || status.failure || !operates);
  $("shown").classList.toggle("only-data", !operates);
  const mark = (e, why) => {
    e.classList.toggle("old", Boolean(why));
    say(e.querySelector(".age"), why);
  };
  for (const p of parts) {
    const why = whyOld(p);
    $(p.id).hidden = !p.at && !why || p === locksPart && !data.lockSpace;
    $(p.id).classList.toggle("unloaded", !p.at);
    mark($(p.id), why);
  }
  mark($("notices-part"), whyOld(status));
  if (status.failure) daemons.silent(here, status.failure instanceof Failed && status.failure.message);
  if (!operates) daemons.refused();
}

function forget(why) {
  setToken("");
  here = "";
  operates = true;
  asked = null;
  newest.clear();
  last.clear();
  for (const p of parts) Object.assign(p, { at: 0, failure: null });
  for (const shown of [daemons, history, lists, data, locks]) shown.clear();
  age();
  say($("refusal"), why);
  $("token").focus();
}

function use(text) {
  if (text !== token()) forget("");
  setToken(text);
  age();
  turn(status);
  turn(dataPart);
}

// The browser never sends the fragment of an address. It is removed, so that the history does not keep the token.
function takeToken() {
  const text = new URLSearchParams(location.hash.slice(1)).get("token");
  if (!text) return false;
  window.history.replaceState(null, "", location.pathname);
  use(text);
  return true;
}

$("ask").addEventListener("submit", (event) => {
  event.preventDefault();
  const text = $("token").value.trim();
  $("token").value = "";
  if (/^[\x21-\x7e]+$/.test(text)) use(text);
  else say($("refusal"), "A token has only letters, digits and signs, without blanks.");
});
$("forget").addEventListener("click", () => forget(""));
$("more-groups").addEventListener("click", () => {
  groups = Math.min(groups * 5, 1000);
  turn(parts[3]);
});
data.changes.addEventListener("list", () => again(dataPart));
$("groups-prefix").addEventListener("input", () => again(parts[3]));
data.changes.addEventListener("locks", () => {
  locks.leave();
  again(locksPart);
});
locks.changes.addEventListener("list", () => again(locksPart));
addEventListener("hashchange", takeToken);
document.addEventListener("visibilitychange", () => parts.forEach(turn));
setInterval(age, 1000);

if (!takeToken()) {
  if (token()) use(token());
  else forget("");
}
