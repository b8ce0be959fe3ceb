// SPDX-License-Identifier: Apache-2.0

// Clients and groups.

import { $, bytes, count, duration, empty, fill, make, number, say, title } from "./dom.js";

const mostNames = 200; // of a group's members
const fewGroups = 5; // up to this number, groups are open by default
const fewMembers = 20; // a larger group is closed by default
const mostClients = 100;
const invented = /^#r\d+-\d+#/; // the daemon gives such a name to a client that has chosen none
const fewAtFirst = 6;
let few = fewAtFirst; // clients to show
let last = []; // the last argument of clients

// clients shows all clients, or the slowest if a daemon has too many to list.
export function clients(daemons, slowest) {
  last = [daemons, slowest];
  const total = daemons.reduce((sum, d) => sum + d.answer.total, 0);
  const many = daemons.some((d) => d.answer.total > d.answer.sessions.length);
  const all = daemons.flatMap(({ name, answer }) =>
    (many ? slowest.get(name) ?? [] : answer.sessions).map((s) => ({ ...s, key: `${name} ${s.id}`, daemon: name })));
  all.sort((a, b) => b.queued_bytes - a.queued_bytes || b.stalled_seconds - a.stalled_seconds || (a.key < b.key ? -1 : 1));
  const shown = all.slice(0, few);
  say($("clients-count"), !total ? "No clients are connected."
    : shown.length === total ? count(total, "client")
    : shown.some((s) => !s.queued_bytes) ? `${number(shown.length)} of ${count(total, "client")}`
    : shown.length ? `The ${number(shown.length)} slowest of ${count(total, "client")}`
    : `${count(total, "client")}, and none lags`);
  $("clients-table").hidden = !shown.length;
  $("more-clients").hidden = all.length <= few || few >= mostClients;
  fill($("clients"), shown, (s) => s.key, create, update);
}

function create() {
  const row = make("tr"), name = make("th", "", row);
  name.scope = "row";
  make("span", "name", name);
  make("span", "detail", name);
  make("td", "number", row);
  return row;
}

function update(row, s) {
  const [name, queue] = row.cells;
  const reads = s.stalled_seconds < 1 ? "catching up" : `${duration(s.stalled_seconds)} without reading`;
  const place = s.peer ? `from ${s.peer}` : `on the host of ${s.daemon}`, named = s.name && !invented.test(s.name);
  const lag = s.queued_bytes && (s.slow ? "too slow, " : "") + reads;
  const etcd = s.etcd ? [s.dialect, s.certificate, count(s.etcd.calls, "call"), count(s.etcd.streams, "open stream"),
    s.etcd.refused && `${number(s.etcd.refused)} refused`] : [];
  title(name.firstChild, named ? s.name : `Client ${place}`);
  say(name.lastChild, [named ? place : s.name || `at daemon ${s.daemon}`, ...etcd, lag].filter(Boolean).join(", "));
  say(queue, s.queued_bytes ? bytes(s.queued_bytes) : "–");
  row.className = s.slow ? "bad" : "";
}

$("more-clients").addEventListener("click", () => {
  few = Math.min(few * 4, mostClients);
  clients(...last);
});

// groups shows a page of the groups. members asks for those of one group.
export function groups(page, members) {
  const shown = page.groups.length;
  say($("groups-count"), shown < page.total ? `${number(shown)} of ${count(page.total, "group")}`
    : page.total ? count(page.total, "group") : "There are no groups.");
  $("more-groups").hidden = !page.next || shown >= 1000;
  $("groups-prefix").hidden = page.total <= fewGroups && !$("groups-prefix").value;
  fill($("groups"), page.groups, (g) => g.name, (g) => {
    const e = make("details"), summary = make("summary", "", e);
    title(make("span", "name", summary), g.name);
    make("span", "quiet", summary);
    make("ul", "", e);
    summary.addEventListener("click", () => (e.dataset.chosen = "yes")); // also by keyboard
    e.addEventListener("toggle", () => {
      (e.open && e.dataset.chosen ? say : title)(summary.firstChild, g.name); // the whole name, on request
      open(e, g.name, members);
    });
    return e;
  }, (e, g) => {
    const size = count(g.members, "member"), before = e.firstChild.lastChild.textContent;
    say(e.firstChild.lastChild, size);
    const wanted = e.dataset.chosen ? e.open : page.total <= fewGroups && g.members <= fewMembers;
    if (wanted !== e.open) e.open = wanted; // the toggle event lists the members
    else if (g.members <= mostNames || size !== before) open(e, g.name, members);
  });
}

// open lists the members of an open group.
async function open(e, name, members) {
  if (!e.open) return;
  let names;
  try {
    const group = await members(name);
    names = group.names.slice(0, mostNames);
    if (group.size > names.length) names.push(`and ${number(group.size - names.length)} more`);
  } catch (error) {
    names = [error.message]; // the group has just ended, for example
  }
  fill(e.lastChild, names, (n) => n, () => make("li", "name"), say);
}

export function clear() {
  last = [];
  few = fewAtFirst;
  $("groups-prefix").value = "";
  for (const id of ["clients", "groups"]) empty($(id));
}
