// SPDX-License-Identifier: Apache-2.0

// Elements, and numbers in words. Text from users goes into the page as text only, never as HTML.

export const $ = (id) => document.getElementById(id);

const integer = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const rounded = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const clock = new Intl.DateTimeFormat("en", { hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23" });
const day = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });

export const number = (n) => integer.format(n);
export const count = (n, one) => `${number(n)} ${one}${n === 1 ? "" : "s"}`;
export const list = (names) =>
  names.length > 12 ? `${names.slice(0, 10).join(", ")} and ${names.length - 10} more` : names.join(", ");
export const rate = (n) => (n < 0.05 ? "0" : n < 9.95 ? n.toFixed(1) : rounded.format(Math.round(n)));
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1);

export function bytes(n) {
  if (n < 1024) return count(n, "byte");
  const power = n < 1 << 20 ? 1 : n < 1 << 30 ? 2 : 3;
  return `${(n / 1024 ** power).toFixed(1)} ${"KMG"[power - 1]}iB`;
}

export function duration(seconds) {
  if (seconds < 60) return `${Math.round(seconds)} s`;
  if (seconds < 3600) return `${Math.round(seconds / 60)} min`;
  return `${Math.round(seconds / 3600)} h`;
}

// moment formats a time. Times before today include the day.
export function moment(time) {
  const date = new Date(time);
  return (date.toDateString() === new Date().toDateString() ? "" : day.format(date) + ", ") + clock.format(date);
}

// make returns a new element. The class is optional.
export function make(tag, kind, parent) {
  const e = document.createElement(tag);
  if (kind) e.className = kind;
  parent?.append(e);
  return e;
}

// plain replaces invisible characters by their numbers: terminal codes, and marks that change a line's direction.
export const plain = (text) => text.replace(/(?!\n|\t)[\p{C}\p{Zl}\p{Zp}]/gu, (c) =>
  c.split("").map((unit) => "\\u" + unit.charCodeAt(0).toString(16).padStart(4, "0")).join(""));

// say sets a text only if it differs, so that selections stay and screen readers do not repeat it.
export function say(e, text) {
  const shown = plain(text);
  if (e.textContent !== shown) e.textContent = shown;
}

// title sets a name. A long name is shortened in the middle, and its title has the whole name.
export function title(e, name) {
  const letters = [...name], long = letters.length > 64;
  say(e, long ? `${letters.slice(0, 36).join("")}…${letters.slice(-24).join("")}` : name);
  e.title = long ? plain(name) : "";
}

// fill gives parent one element for each item. An item with the same key keeps its element, and with it the focus.
const kept = new WeakMap();
export function fill(parent, items, keyOf, create, update) {
  const old = kept.get(parent) ?? new Map();
  const now = new Map(items.map((item) => [keyOf(item), item]));
  for (const [key, e] of old) {
    if (!now.has(key)) {
      e.remove();
      old.delete(key);
    }
  }
  let next = parent.firstElementChild;
  for (const [key, item] of now) {
    let e = old.get(key);
    if (!e) old.set(key, (e = create(item)));
    update(e, item);
    if (e === next) next = e.nextElementSibling;
    else parent.insertBefore(e, next);
  }
  kept.set(parent, old);
}

// empty removes the elements from fill.
export const empty = (parent) => fill(parent, [], String, make, say);
