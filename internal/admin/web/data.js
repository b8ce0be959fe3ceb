// SPDX-License-Identifier: Apache-2.0

// The replicated data: spaces, their maps, counters and state machines, and the keys of a map.

import { dataPatience, entries, get } from "./api.js";
import { $, bytes, count, duration, empty, fill, make, number, say } from "./dom.js";
import { Pager } from "./pager.js";
import { decode, octets, shorten, write } from "./text.js";

const rows = { spaces: 5, objects: 10, keys: 15 }; // of a page
const preview = 120; // bytes of a value in the table
const mostShown = 32 << 10; // bytes of a value in its window; a browser needs seconds to lay out a megabyte
const longestPrefix = 256; // characters that always fit the daemon's limit for a prefix

// changes tells when the reader wants other data: "list" for another page or map, and "locks" for another lockSpace.
export const changes = new EventTarget();
const tell = (what) => changes.dispatchEvent(new Event(what));

const spaces = new Pager("spaces", "spaces", () => tell("list"));
const objects = new Pager("objects", "maps and counters", () => tell("list"));
const keys = new Pager("keys", "keys", () => tell("list"));

let space = ""; // that the reader has chosen
export let lockSpace = ""; // the last chosen space that can have locks: those of etcd's clients are among their keys
export let frozen = false; // the daemon's copy gets no updates
let map = "";
const isEtcd = () => space === "etcd" && map === "keys";

// ask shows the chosen pages. It returns about how many bytes that took.
export async function ask() {
  const page = await spaces.load((last) => get(`/v1/spaces?${new URLSearchParams({
    limit: rows.spaces, after: last?.space ?? "" })}`, dataPatience), "");
  const names = page.entries.map((e) => e.space), none = !names.length && !spaces.trail.length;
  if (none) chooseSpace("");
  else if (!space) chooseSpace(first(["etcd", "main"], names));
  if (lockSpace === "etcd") chooseLocks(first(["main", ...names.filter((n) => n !== "etcd")], names));
  $("browser").hidden = none;
  frozen = !none && page.status?.commits === false;
  say($("data-note"), none && page.error ? page.error.message : rights(page.hidden, none));
  fill($("spaces"), page.entries, (e) => e.space, (e) => item(e.space, chooseSpace),
    (li, e) => mark(li, bytes(e.size), e.space === space));
  if (space) await askObjects();
  return map ? askKeys() : 0;
}

// first returns the first wanted name that exists, or else any. The space of etcd exists only if programs use it.
const first = (wanted, names) => wanted.find((name) => names.includes(name)) ?? names[0] ?? "";

function rights(hidden, none) {
  if (!hidden) return none ? "There is no data yet. Store a key with: evensong kv put MAP/KEY VALUE" : "";
  if (!none) return "This token has no right to read other spaces.";
  return "This token has no right to read the data. To permit it, write its line in the daemon's token file as: " +
    "NAME TOKEN operate read=*";
}

const nameOf = (object) => object?.map ?? object?.counter;

async function askObjects() {
  const page = await objects.load((last) =>
    entries([space], { prefix: objects.prefix, after: nameOf(last), limit: rows.objects }), "This space is empty.");
  const maps = page.entries.filter((e) => e.map && !e.machine);
  if (!map && maps.length) chooseMap((maps.find((e) => !roster(e)) ?? maps[0]).map);
  fill($("objects"), page.entries, (e) => `${maps.includes(e)} ${nameOf(e)}`,
    (e) => item(nameOf(e), maps.includes(e) && chooseMap), (li, e) => mark(li, describe(e), nameOf(e) === map));
}

const roster = (object) => ({ "lock:": "lock", "lead:": "election" })[object.map.slice(0, 5)];

function describe(object) {
  if (object.counter) return `counter: ${number(object.value)}`;
  if (object.disk) return `disk machine: ${count(object.disk.stores.length, "running store")}`;
  if (object.machine) return /:(snapshot|answers)$/.test(object.map) ? "part of a machine" : "state machine";
  return roster(object) ?? count(object.size ?? 0, "key");
}

// item returns an entry of a list of names. With choose, it is a button.
function item(name, choose) {
  const li = make("li"), e = make(choose ? "button" : "div", "item", li);
  write(make("span", "text", e), shorten(name, 64));
  e.append(" ");
  make("span", "quiet", e);
  if (choose) {
    e.type = "button";
    e.addEventListener("click", () => {
      choose(name);
      for (const other of li.parentElement.children) other.firstChild.ariaCurrent = other === li;
      tell("list");
    });
  }
  return li;
}

function mark(li, detail, chosen) {
  say(li.firstChild.lastChild, detail);
  li.firstChild.ariaCurrent = chosen;
}

function chooseSpace(name) {
  if (name === space) return;
  space = name;
  objects.reset();
  empty($("objects"));
  chooseMap("");
  if (name !== "etcd" || !lockSpace) chooseLocks(name);
}

function chooseLocks(name) {
  if (name === lockSpace) return;
  lockSpace = name;
  tell("locks");
}

function chooseMap(name) {
  map = name;
  keys.reset();
  empty($("keys"));
  $("map").hidden = !name;
  say($("revision"), "");
  say($("map-title"), isEtcd() ? "Keys of etcd's programs" : "Keys of ");
  write($("map-name"), isEtcd() ? "" : shorten(name, 64));
  say($("version-title"), isEtcd() ? "Revision" : "Version");
  empty($("folders"));
}

// Only the keys of etcd's programs can be any bytes. The daemon takes a blank for a plus, which is shorter in a query.
const keyOf = (entry) => entry.key ?? decode(atob(entry.key_bytes));
const after = (entry) => ({ after: entry?.key, after_bytes: entry?.key_bytes?.replaceAll("+", " ") });
const list = (query) => entries([space, map], { ...query, raw: true, tree: isEtcd() });

// The table hides each value below secrets/ until the reader opens its key. Kubernetes keeps its Secrets there, too.
const isSecret = (key) => /(^|\/)secrets?\//i.test(`${map}/${key}`);

async function askKeys() {
  const page = await keys.load((last) =>
    list({ ...after(last), prefix: keys.prefix, limit: rows.keys, cut: preview }), "This map has no keys.");
  const folder = isEtcd() ? keys.prefix.slice(0, keys.prefix.lastIndexOf("/") + 1) : "";
  const all = page.entries.map((e, i) => ({ ...e, text: keyOf(e), before: page.entries[i - 1] ?? keys.trail.at(-1) }));
  $("keys-table").hidden = !all.length;
  say($("revision"), page.revision ? `, at revision ${page.revision}` : "");
  showFolders(folder);
  fill($("keys"), all, (e) => `${folder.length} ${e.folder} ${e.text}`, (e) => row(e, folder), (tr, e) => {
    const [key, value, version, ttl] = tr.cells;
    key.onclick = () => (e.folder ? keys.search(e.text) : open(e)); // the button of a short key is a small target
    if (e.folder) return;
    const hidden = isSecret(e.text);
    write(value.firstChild, hidden ? "" : decode(atob(e.bytes ?? ""), e.size) + (e.size ? "…" : ""));
    say(value.lastChild, hidden ? "hidden until you open the key" : e.size ? bytes(e.size) : e.bytes ? "" : "empty");
    say(version, String((isEtcd() ? e.etcd?.mod_revision : e.version) ?? ""));
    say(ttl, e.ttl ? duration(e.ttl) : "");
  });
  return all.reduce((sum, e) => sum + e.text.length + preview, 0);
}

// showFolders shows the way to a folder of etcd's keys. Each step leads back there.
function showFolders(folder) {
  const steps = folder ? [{ name: "All keys", prefix: "" }] : [];
  for (const name of folder.match(/\/*[^/]*\//g) ?? []) steps.push({ name, prefix: steps.at(-1).prefix + name });
  fill($("folders"), steps, (step) => step.prefix, (step) => {
    const button = make("button", "text");
    button.type = "button";
    write(button, shorten(step.name, 45));
    button.addEventListener("click", () => keys.search(step.prefix));
    return button;
  }, (button, step) => { button.ariaCurrent = step.prefix === folder; });
}

// row returns the row of a key or a folder. Its name omits the folder that it is in.
function row(entry, folder) {
  const tr = make("tr", entry.folder ? "folder" : ""), key = make("th", "", tr), value = make("td", "", tr);
  const button = make("button", "text", key);
  key.scope = "row";
  button.type = "button";
  write(button, shorten(entry.text.slice(folder.length) || entry.text, entry.key_bytes ? 45 : 90));
  make("span", "text", value);
  say(make("span", "detail", value), entry.folder ? "folder" : "");
  for (const name of [isEtcd() ? "revision" : "version", "ends in"]) make("td", "number", tr).dataset.name = name;
  return tr;
}

let opened = null; // the entry in the window

// open shows one entry in a window. It asks for a list of one, because a path cannot name each key.
async function open(entry) {
  close();
  opened = entry;
  write($("entry-key"), entry.text);
  say($("entry-facts"), "Loading…");
  $("entry").showModal();
  let facts;
  try {
    const prefix = entry.key?.length <= longestPrefix ? entry.key : keys.prefix;
    const [found] = (await list({ ...after(entry.before), prefix, limit: 1 })).entries;
    if (opened !== entry) return;
    facts = found && keyOf(found) === entry.text ? show(found) : "The list has changed. Close this, and look again.";
  } catch (error) {
    facts = error.message;
  }
  if (opened === entry) say($("entry-facts"), facts);
}

// show fills the window, and returns the facts about the entry.
function show(entry) {
  if (entry.size) return `The value has ${bytes(entry.size)}, more than an answer can carry.`;
  const value = atob(entry.bytes ?? ""), long = value.length > mostShown;
  write($("entry-value"), decode(value.slice(0, mostShown), long), true);
  $("entry-save").href = URL.createObjectURL(new Blob([octets(value)], { type: "application/octet-stream" }));
  $("entry-save").hidden = false;
  const { etcd } = entry, numbers = !etcd ? `Version ${entry.version}`
    : `Version ${etcd.version}, created at revision ${etcd.create_revision}, changed at revision ${etcd.mod_revision}`;
  return [
    numbers, entry.ttl && `ends in ${duration(entry.ttl)}`, bytes(value.length),
    long && `the first ${bytes(mostShown)} follow`,
  ].filter(Boolean).join(", ");
}

function close() {
  opened = null;
  $("entry").close();
  URL.revokeObjectURL($("entry-save").href);
  $("entry-save").hidden = true;
  for (const id of ["entry-key", "entry-value"]) write($(id), "");
}

$("entry-close").addEventListener("click", close);

export function clear() {
  close();
  chooseSpace("");
  spaces.reset();
  empty($("spaces"));
  frozen = false;
}
