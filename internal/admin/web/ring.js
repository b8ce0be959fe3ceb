// SPDX-License-Identifier: Apache-2.0

// The picture of the ring. Missing daemons are outside of it.

import { $, plain, rate, say } from "./dom.js";

const radius = 112;
const mostRates = 12, mostLabels = 16; // not shown for more daemons
let drawn = ""; // the data in the picture

function shape(tag, attributes, parent, text) {
  const e = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) e.setAttribute(name, value);
  if (text !== undefined) e.textContent = plain(text);
  parent.append(e);
  return e;
}

export function show(daemons) {
  const svg = $("ring");
  const now = JSON.stringify(daemons.map((d) => [d.name, d.kind, d.mark, d.missing]));
  if (drawn !== now) {
    drawn = now;
    draw(svg, daemons);
  }
  say(svg.querySelector(".total"), rate(Math.max(0, ...daemons.map((d) => d.rates?.ordered ?? 0))));
  svg.querySelectorAll(".rate").forEach((e, i) => {
    const d = daemons[i];
    say(e, d.missing ? "missing" : d.rates ? `${rate(d.rates.sent)}/s` : "");
  });
}

// labels returns the daemons' names. Long names lose their common beginning, up to a hyphen or dot, and then their end.
function labels(daemons) {
  const names = daemons.map((d) => d.name);
  if (names.every((n) => n.length <= 11)) return names;
  let same = names[0];
  while (!names.every((n) => n.startsWith(same))) same = same.slice(0, -1);
  same = names.length > 1 ? same.replace(/[^-.]*$/, "") : "";
  return names.map((n) => (same && "…") + n.slice(same.length)).map((n) => (n.length > 11 ? n.slice(0, 10) + "…" : n));
}

function draw(svg, daemons) {
  const many = daemons.length, size = many > mostLabels ? Math.min(6, 280 / many) : many > mostRates ? 9 : 13;
  svg.replaceChildren();
  $("picture").classList.toggle("many", many > mostLabels);
  shape("circle", { class: "track", cx: 0, cy: 0, r: radius }, svg);
  $("token-turns").toggleAttribute("hidden", daemons.filter((d) => !d.missing).length < 2);
  shape("text", { class: "total", x: 0, y: 8 }, svg);
  shape("text", { class: "unit", x: 0, y: 30 }, svg, "messages a second");
  const names = labels(daemons);
  let top = -radius - 16, bottom = radius + 16; // of the whole picture
  daemons.forEach((d, i) => {
    const angle = (2 * Math.PI * i) / many - Math.PI / 2, out = { x: Math.cos(angle), y: Math.sin(angle) };
    const away = radius + (d.missing ? Math.max(10, 2 * size) : 0);
    const at = { x: away * out.x, y: away * out.y };
    const g = shape("g", { class: "daemon " + d.kind }, svg);
    shape("circle", { cx: at.x, cy: at.y, r: size }, g);
    if (size > 6) shape("text", { class: "mark", x: at.x, y: at.y + 5 }, g, d.mark);
    if (many > mostLabels) return;
    // The label is outside of the ring: above, below or beside the daemon.
    const lines = many > mostRates ? 1 : 2, beside = Math.abs(out.x) > 0.2;
    const x = at.x + (beside ? Math.sign(out.x) * (size + 8) : 0);
    const y = at.y + (beside ? (lines > 1 ? -2 : 5) : out.y < 0 ? -size - 8 - 16 * (lines - 1) : size + 18);
    const anchor = { "text-anchor": beside ? (out.x > 0 ? "start" : "end") : "middle" };
    shape("text", { class: "label", x, y, ...anchor }, g, names[i]);
    if (lines > 1) shape("text", { class: "rate", x, y: y + 16, ...anchor }, g);
    top = Math.min(top, y - 14);
    bottom = Math.max(bottom, y + 16 * lines - 8);
  });
  const texts = many > mostLabels ? 0 : 8 + Math.max(48, ...names.map((n) => 10 * n.length));
  const half = radius + texts + size * (daemons.some((d) => d.missing) ? 3 : 1);
  const turning = $("token-turns");
  for (const e of [svg, turning]) e.setAttribute("viewBox", `${-half} ${top - 4} ${2 * half} ${bottom - top + 8}`);
  turning.style.transformOrigin = `50% ${(100 * (4 - top)) / (bottom - top + 8)}%`; // the middle of the ring
}

export function clear() {
  drawn = "";
  $("ring").replaceChildren();
}
