// SPDX-License-Identifier: Apache-2.0

// The token, and the times of the requests to the daemon. The other files show the answers.

import { $, moment, say, sentence } from "./dom.js";
import * as daemons from "./daemons.js";
import * as history from "./history.js";
import * as lists from "./lists.js";

const patience = 3000; // for an answer, in milliseconds
const atOnce = 16; // the daemon asks so many others at a time
const key = "evensong-token";

let here = ""; // the daemon that answers
let clock = 0; // difference between its clock and the browser's
let newest = new Map(); // ID of the last event, by daemon
let groups = 20; // groups to list
let size = 1; // number of daemons
let asked = null; // the last answers of all daemons, their time, and the ring at that time

const othersPatience = () => 3000 + 5000 * Math.ceil(size / atOnce); // the daemon waits up to 5 s for each turn

// allEvery is the time between two requests to all daemons of a large cluster. All daemons receive each answer, so the
// cost grows faster than their number. It is 4 s for 32 daemons, and about a minute for 128.
const allEvery = () => (size > atOnce ? 4 * size * size : 0);

// Each part of the page sends its own requests, so that a slow answer does not delay the others.
const part = (id, every, ask) => ({ id, every, ask, at: 0, failure: null, busy: false, timer: 0 });
const status = part("daemons-part", 2000, askStatus);
const others = [part("history-part", 4000, askHistory), part("clients-part", 4000, askClients), part("groups-part", 4000, askGroups)];
const parts = [status, ...others];

class Refused extends Error {}
class Forgotten extends Error {}

async function get(path) {
  const token = sessionStorage.getItem(key);
  const answer = await fetch(path, {
    headers: { Authorization: "Bearer " + token },
    signal: AbortSignal.timeout(/^.v1.(all|daemons)/.test(path) ? othersPatience() : patience),
    cache: "no-store",
  });
  const body = await answer.json();
  if (sessionStorage.getItem(key) !== token) throw new Forgotten();
  const date = Date.parse(answer.headers.get("Date"));
  if (Math.abs(date - Date.now() - clock) > 2000) clock = date - Date.now(); // the header has whole seconds
  if (answer.ok) return body;
  const text = sentence(body.error) + "." + (body.next ? ` ${sentence(body.next)}.` : "");
  throw answer.status === 401 || answer.status === 403 ? new Refused(text) : new Error(text);
}

async function askStatus() {
  const back = !here || status.failure;
  const own = await get("/v1/status"); // "evensong dev" can let another daemon answer
  size = own.members.length + (own.missing?.length ?? 0);
  others[1].every = Math.max(4000, allEvery());
  const all = await askAll(own);
  here = own.name;
  newest = new Map(all.filter((d) => d.answer).map((d) => [d.name, d.answer.last_event]));
  daemons.show(all, own, allEvery() / 1000);
  for (const s of [own, ...all.map((d) => d.answer)]) if (s) history.changes(s.changes, Date.now() + clock);
  if (back) others.forEach(turn);
  else if (news().length) turn(others[0]);
}

// askAll returns the status of all daemons. In a large cluster, it asks them seldom, and sooner after a membership
// change. Meanwhile, the status of this daemon says which ones are connected.
async function askAll(own) {
  if (!asked || Date.now() - asked.at >= allEvery() / (asked.ring === own.ring ? 1 : 4)) {
    asked = { all: (await get("/v1/all/status")).daemons, at: Date.now(), ring: own.ring };
    return asked.all;
  }
  const connected = new Set(own.members.map((m) => m.name));
  return asked.all.map((d) => {
    if (d.name === own.name) return { name: d.name, answer: own };
    if (asked.ring === own.ring || connected.has(d.name) === Boolean(d.answer)) return d;
    return { name: d.name, error: { error: d.answer ? "not connected" : "connected; its figures follow" } };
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
  const page = await get(`/v1/daemons/${encodeURIComponent(name)}/events?limit=${limit}${after ? `&after=${after}` : ""}`);
  last.set(name, page.next);
  history.events(name, page.events, name === here);
}

async function askClients() {
  const { daemons: all } = await get(`/v1/all/sessions?limit=${size > atOnce ? 10 : 100}`);
  lists.clients(all.filter((d) => d.answer), daemons.slow());
}

async function askGroups() {
  lists.groups(await get("/v1/groups?limit=" + groups), (name) => get("/v1/groups/" + encodeURIComponent(name)));
}

// turn sends a part's request, and repeats it after a pause. A hidden page sends none.
async function turn(p) {
  clearTimeout(p.timer);
  if (p.busy || document.hidden || !sessionStorage.getItem(key)) return;
  p.busy = true;
  let failure = null;
  try {
    await p.ask();
    p.at = Date.now();
  } catch (error) {
    failure = error;
  }
  p.busy = false;
  if (failure instanceof Refused) return forget(failure.message);
  if (failure instanceof Forgotten) return turn(p);
  p.failure = failure;
  p.timer = setTimeout(turn, p.every, p);
  age();
}

// age marks the parts with old data: their requests failed, or the browser slept.
function age() {
  const token = sessionStorage.getItem(key);
  $("ask").hidden = Boolean(token);
  $("shown").hidden = $("forget").hidden = !token || !(status.at || status.failure);
  for (const p of parts) {
    const old = p.failure || Date.now() - p.at > p.every + othersPatience();
    $(p.id).hidden = !p.at;
    $(p.id).classList.toggle("old", Boolean(old));
    say($(p.id).querySelector(".age"), old && p.at ? `as of ${moment(p.at + clock)}` : "");
  }
  if (status.failure) daemons.silent(here, status.failure);
}

function forget(why) {
  sessionStorage.removeItem(key);
  here = "";
  asked = null;
  newest.clear();
  last.clear();
  for (const p of parts) Object.assign(p, { at: 0, failure: null });
  for (const shown of [daemons, history, lists]) shown.clear();
  age();
  say($("refusal"), why);
  $("token").focus();
}

function use(token) {
  if (token !== sessionStorage.getItem(key)) forget("");
  sessionStorage.setItem(key, token);
  age();
  turn(status);
}

// The browser never sends the fragment of an address. It is removed, so that the history does not keep the token.
function takeToken() {
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (!token) return false;
  window.history.replaceState(null, "", location.pathname);
  use(token);
  return true;
}

$("ask").addEventListener("submit", (event) => {
  event.preventDefault();
  const token = $("token").value.trim();
  $("token").value = "";
  if (/^[\x21-\x7e]+$/.test(token)) use(token);
  else say($("refusal"), "A token has only letters, digits and signs, without blanks.");
});
$("forget").addEventListener("click", () => forget(""));
$("more-groups").addEventListener("click", () => {
  groups = Math.min(groups * 5, 1000);
  turn(parts[3]);
});
addEventListener("hashchange", takeToken);
document.addEventListener("visibilitychange", () => parts.forEach(turn));
setInterval(age, 1000);

if (!takeToken()) {
  if (sessionStorage.getItem(key)) turn(status);
  else forget("");
}
