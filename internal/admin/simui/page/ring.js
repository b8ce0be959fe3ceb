// SPDX-License-Identifier: Apache-2.0

// The picture of the daemons at a given time.

const svgName = "http://www.w3.org/2000/svg";

function shape(tag, attributes, parent, text) {
  const e = document.createElementNS(svgName, tag);
  for (const [name, value] of Object.entries(attributes)) e.setAttribute(name, value);
  if (text !== undefined) e.textContent = text;
  parent?.append(e);
  return e;
}

function set(e, name, value) {
  if (e.getAttribute(name) !== String(value)) e.setAttribute(name, value);
}

function say(e, text) {
  if (e.textContent !== text) e.textContent = text;
}

const middle = { x: 220, y: 212 }, radius = 132, drift = 30, size = 33;

// home returns a daemon's place while all daemons reach each other.
function home(i) {
  const angle = 2 * Math.PI * i / daemons.length - Math.PI / 2;
  return { x: middle.x + radius * Math.cos(angle), y: middle.y + radius * Math.sin(angle) };
}

const between = (a, b, share) => ({ x: a.x + (b.x - a.x) * share, y: a.y + (b.y - a.y) * share });
const center = (places) => ({ x: places.reduce((sum, p) => sum + p.x, 0) / places.length, y: places.reduce((sum, p) => sum + p.y, 0) / places.length });
const toward = (a, b) => {
  const length = Math.hypot(b.x - a.x, b.y - a.y) || 1;
  return { x: (b.x - a.x) / length, y: (b.y - a.y) / length };
};

// stand returns the daemons' places in a network. Daemons that do not reach each other move apart.
function stand(parts) {
  const places = daemons.map((_, i) => home(i));
  if (new Set(parts).size < 2) return places;
  return places.map((place, i) => {
    const away = toward(middle, center(places.filter((_, k) => parts[k] === parts[i])));
    return { x: place.x + drift * away.x, y: place.y + drift * away.y };
  });
}

// bend returns the control point of the token's curve. It is outside of the ring, so that two daemons have two curves.
const bend = (a, b) => ({ x: (a.x + b.x) / 2 + (b.y - a.y) * 0.2, y: (a.y + b.y) / 2 - (b.x - a.x) * 0.2 });

// along returns a point of this curve.
function along(a, b, share) {
  const c = bend(a, b);
  return between(between(a, c, share), between(c, b, share), share);
}

class Picture {
  constructor(svg, choose, cut) {
    this.links = shape("g", {}, svg);
    this.gap = shape("line", { class: "gap" }, svg);
    this.packets = shape("g", {}, svg);
    this.pool = [];
    this.stations = daemons.map((name, i) => {
      const g = shape("g", { class: "station" }, svg);
      g.addEventListener("click", () => choose(i));
      return {
        g, chosen: shape("circle", { class: "chosen", r: size + 9 }, g), halo: shape("circle", { class: "halo", r: size + 4 }, g),
        body: shape("circle", { class: `body from-${name}`, r: size }, g),
        letter: shape("text", { class: "letter", y: 2 }, g, name), name: shape("text", { class: "name", y: 18 }, g, users[i]),
        state: shape("text", { class: "state", y: size + 17 }, g),
        claim: shape("text", { class: "claim", y: -size - 13 }, g), padlock: padlock(g),
      };
    });
    this.queues = shape("g", {}, svg);
    this.slice(svg, cut);
  }

  // slice lets visitors draw a line through the picture. It cuts the network between the daemons on its sides.
  slice(svg, cut) {
    const line = shape("line", { class: "gap" }, svg);
    let from = null, to = null;
    const point = (event) => new DOMPoint(event.clientX, event.clientY).matrixTransform(svg.getScreenCTM().inverse());
    const end = () => {
      from = to = null;
      line.style.display = "none";
    };
    end();
    svg.addEventListener("pointerdown", (event) => { from = point(event); });
    svg.addEventListener("pointermove", (event) => {
      if (!from || !event.buttons) return end();
      to = point(event);
      if (Math.hypot(to.x - from.x, to.y - from.y) < 20) return;
      svg.setPointerCapture(event.pointerId);
      ends(line, from.x, from.y, to.x, to.y);
    });
    svg.addEventListener("pointercancel", end);
    svg.addEventListener("pointerup", () => {
      if (line.style.display !== "none") {
        cut(daemons.map((_, i) => (to.x - from.x) * (this.now[i].y - from.y) > (to.y - from.y) * (this.now[i].x - from.x)));
      }
      end();
    });
  }

  // places returns the daemons' places at a time. After a change of the network, they move for a moment.
  places(run, time) {
    const k = upTo(run.networks, time) - 1;
    const now = stand(run.networks[Math.max(k, 0)].parts);
    if (k < 1) return now;
    const share = Math.min((time - run.networks[k].at) / 20000, 1);
    if (share === 1) return now;
    const before = stand(run.networks[k - 1].parts), soft = share * share * (3 - 2 * share);
    return now.map((place, i) => between(before[i], place, soft));
  }

  draw(run, time, chosen) {
    const places = this.places(run, time), hosts = daemons.map((_, i) => run.host(i, time));
    const halo = this.fly(run, time, places);
    this.now = places;
    this.stations.forEach((station, i) => {
      const host = hosts[i];
      set(station.g, "transform", `translate(${places[i].x.toFixed(1)} ${places[i].y.toFixed(1)})`);
      set(station.g, "class", `station ${host.paused ? "paused" : host.state}`);
      set(station.halo, "opacity", halo[i].toFixed(2));
      set(station.chosen, "opacity", chosen[i] ? 1 : 0);
      const lock = run.lock(i, time), left = `${((lock.until - time) / 1e6).toFixed(1)} s`;
      say(station.state, lock.minority && !host.paused ? "no quorum" : stateText(host));
      say(station.claim, { holds: `lease: ${left}`, waits: "waits for the lock" }[lock.state] ?? "");
      station.padlock.style.display = lock.state === "holds" ? "" : "none";
    });
    this.rings(hosts, places);
    this.cut(hosts, places);
    this.wait(run, time, places);
  }

  // rings draws the token's path between neighbors.
  rings(hosts, places) {
    const lines = [];
    hosts.forEach((host, i) => {
      if (host.state !== "ring" || host.paused || host.members.length < 2) return;
      const next = host.members[(host.members.indexOf(i) + 1) % host.members.length];
      if (hosts[next].state !== "ring" || hosts[next].ring !== host.ring) return;
      const [a, b] = [places[i], places[next]], c = bend(a, b);
      lines.push(`M${a.x.toFixed(1)} ${a.y.toFixed(1)}Q${c.x.toFixed(1)} ${c.y.toFixed(1)} ${b.x.toFixed(1)} ${b.y.toFixed(1)}`);
    });
    while (this.links.childElementCount < lines.length) shape("path", { class: "link" }, this.links);
    while (this.links.childElementCount > lines.length) this.links.lastChild.remove();
    lines.forEach((d, k) => set(this.links.children[k], "d", d));
  }

  // cut draws a line between two sides that one line can separate.
  cut(hosts, places) {
    const sides = [...new Set(hosts.map((h) => h.part))].map((part) => places.filter((_, i) => hosts[i].part === part));
    this.gap.style.display = "none";
    if (sides.length !== 2) return;
    const a = center(sides[0]), way = toward(a, center(sides[1]));
    const on = (p) => (p.x - a.x) * way.x + (p.y - a.y) * way.y;
    const first = Math.max(...sides[0].map(on)), second = Math.min(...sides[1].map(on));
    if (first >= second) return;
    const x = a.x + way.x * (first + second) / 2, y = a.y + way.y * (first + second) / 2;
    ends(this.gap, x - way.y * 170, y + way.x * 170, x + way.y * 170, y - way.x * 170);
  }

  // fly draws packets in flight. It returns each daemon's share of a token.
  fly(run, time, places) {
    const halo = daemons.map(() => 0);
    for (const i of run.resting(time)) halo[i] = 1;
    const shown = run.moving(time).map((f) => {
      const share = (time - f.sent) / (f.arrives - f.sent);
      const fade = f.lost ? Math.max(0, 1 - share) : 1, at = f.lost ? share / 2 : share;
      if (f.kind === "token") {
        halo[f.from] = Math.max(halo[f.from], 1 - 3 * share);
        if (!f.lost) halo[f.to] = Math.max(halo[f.to], 3 * share - 2);
        return { kind: "token", fade, text: "", ...along(places[f.from], places[f.to], at) };
      }
      const kind = f.messages ? `message from-${f.messages[0][0]}` : f.kind;
      return { kind: f.lost ? kind + " lost" : kind, fade, text: f.messages?.join(" ") ?? "", ...between(places[f.from], places[f.to], at) };
    });
    pills(this.packets, this.pool, shown);
    return halo;
  }

  // wait draws unsent messages beside their daemons.
  wait(run, time, places) {
    this.queued ??= [];
    const shown = [];
    daemons.forEach((name, i) => {
      const text = run.waiting(i, time).join(" ");
      if (text) shown.push({ kind: `message from-${name}`, fade: 1, text, ...between(places[i], middle, 0.38) });
    });
    pills(this.queues, this.queued, shown);
  }
}

// padlock draws the sign of the holder.
function padlock(parent) {
  const g = shape("g", { class: "padlock", transform: `translate(${size - 3} ${11 - size})` }, parent);
  shape("circle", { r: 15 }, g);
  shape("path", { d: "M-4 -1v-3a4 4 0 0 1 8 0v3" }, g);
  shape("rect", { x: -7, y: -2, width: 14, height: 11, rx: 2 }, g);
  return g;
}

function ends(line, ...places) {
  ["x1", "y1", "x2", "y2"].forEach((name, k) => set(line, name, places[k].toFixed(1)));
  line.style.display = "";
}

// pills draws packets. The pool keeps their shapes for the next call.
function pills(parent, pool, shown) {
  while (pool.length < shown.length) {
    const g = shape("g", {}, parent);
    pool.push({ g, body: shape("rect", {}, g), text: shape("text", { y: 5 }, g) });
  }
  pool.forEach((e, k) => {
    const p = shown[k];
    e.g.style.display = p ? "" : "none";
    if (!p) return;
    set(e.g, "class", `packet ${p.kind}`);
    set(e.g, "opacity", p.fade.toFixed(2));
    set(e.g, "transform", `translate(${p.x.toFixed(1)} ${p.y.toFixed(1)})`);
    const height = p.text ? 24 : p.kind === "token" ? 18 : 7, width = p.text ? 12 + 9 * p.text.length : height;
    for (const [name, value] of [["width", width], ["height", height], ["x", -width / 2], ["y", -height / 2], ["rx", height / 2]]) set(e.body, name, value);
    say(e.text, p.text);
  });
}

function stateText(host) {
  if (host.paused) return "paused";
  return { down: "crashed", searching: "looks for others", agreeing: "agrees on a ring", ring: host.members?.length === 1 ? "alone" : "" }[host.state];
}
