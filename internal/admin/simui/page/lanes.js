// SPDX-License-Identifier: Apache-2.0

// The diagram of the messages that each program receives, from left to right. Its columns follow the order of events,
// not the clock. So quiet times take little space, and each message has one column.

const lane = 40, gutter = 46, top = 6, height = 2 * top + lane * daemons.length;
const longestGap = 3000; // a longer quiet time takes no more space, so the last items stay in view; in milliseconds

// Layout finds the places of a history's items. It takes them in order of time.
class Layout {
  constructor() {
    this.items = []; // received messages, crashes and pauses
    this.marks = [{ at: 0, x: 0 }]; // places of times in the diagram
    this.columns = new Map(); // the newest item of each message and view
    this.free = daemons.map(() => 4); // first free place of each lane
  }

  x(time) {
    const mark = this.marks[Math.max(upTo(this.marks, time) - 1, 0)], passed = Math.max(time - mark.at, 0) / 1000;
    return mark.x + 0.5 * Math.min(passed, 20) + 0.03 * Math.min(Math.max(passed - 20, 0), longestGap);
  }

  // time is the inverse of x, at the nearest mark.
  time(x) { return this.marks[Math.max(upTo(this.marks, x, "x") - 1, 0)].at; }

  // wall adds a separate column for a change of the network.
  wall(at, kind) {
    const x = Math.max(this.x(at), ...this.free) + 5;
    this.free.fill(x + 10);
    this.items.push({ at, kind, x, width: 0 });
    this.marks.push({ at, x: x + 10 });
  }

  add(item) {
    const key = item.view ?? item.message ?? item.text + item.at, column = this.columns.get(key);
    const together = column && item.at - column.at < (item.view ? 60000 : 12000);
    const width = item.view ? 8 + 11 * item.members.length : 12 + 8 * item.text.length;
    const x = Math.max(together ? column.x : this.x(item.at), this.free[item.host]);
    if (!together) this.columns.set(key, { at: item.at, x });
    this.free[item.host] = x + width + 5;
    this.items.push({ ...item, x, width });
    this.marks.push({ at: item.at, x: Math.max(x + width + 5, this.marks.at(-1).x) });
  }
}

class Diagram {
  constructor(svg, go) {
    this.svg = svg;
    const clip = shape("clipPath", { id: "window" }, svg);
    this.window = shape("rect", { x: gutter, y: 0, height: height }, clip);
    const view = shape("g", { "clip-path": "url(#window)" }, svg);
    this.content = shape("g", {}, view);
    this.now = shape("line", { class: "now", y1: 0, y2: height }, view);
    daemons.forEach((name, i) => {
      const y = top + lane * (i + 0.5);
      shape("text", { class: `who from-${name}`, x: 0, y: y + 5 }, svg, users[i]);
    });
    svg.addEventListener("click", (event) => {
      const x = (event.clientX - svg.getBoundingClientRect().left) * height / svg.clientHeight - gutter;
      if (x > 0) go(this.run.layout.time(x + this.left));
    });
  }

  width() { return Math.round(this.svg.clientWidth * height / this.svg.clientHeight); }

  // used is the width up to the last item or the present.
  used() { return Math.min(this.width(), Math.ceil(gutter + Math.max(this.run.layout.marks.at(-1).x, this.at) - this.left) + 8); }

  // draw shows the part of a history around a time. It moves smoothly while the history plays.
  draw(run, time, playing) {
    const width = this.width(), room = width - gutter;
    const target = run.layout.x(time);
    const soft = playing && run === this.run && Math.abs(target - this.at) < 200;
    this.at = soft ? this.at + (target - this.at) * 0.15 : target;
    this.left = Math.max(0, Math.min(this.at - room * 0.8, Math.max(run.layout.marks.at(-1).x, this.at) - room + 15));
    const key = `${width} ${Math.floor(this.left / 50)} ${upTo(run.layout.items, time)} ${run.layout.items.length} ${run.hosts.map((h) => h.length)}`;
    if (run !== this.run || key !== this.key) {
      this.run = run;
      this.key = key;
      set(this.svg, "viewBox", `0 0 ${width} ${height}`);
      set(this.window, "width", room);
      this.fill(time, this.left - 60, this.left + room + 60);
    }
    set(this.content, "transform", `translate(${(gutter - this.left).toFixed(1)} 0)`);
    set(this.now, "transform", `translate(${(gutter - this.left + this.at).toFixed(1)} 0)`);
    for (const e of this.open) set(e.rect, "width", Math.max(this.at - e.x, 0).toFixed(1));
  }

  // fill draws the items between two places again.
  fill(time, from, to) {
    this.content.replaceChildren();
    this.open = []; // bands that last until the present
    const { items } = this.run.layout, known = upTo(items, time);
    const bands = shape("g", {}, this.content), lines = shape("g", {}, this.content);
    daemons.forEach((_, i) => {
      let begin = null;
      const end = (x) => {
        if (begin && x > from && begin.x < to) this.band(bands, begin, x);
        begin = null;
      };
      items.forEach((item, k) => {
        if (item.host !== i || k >= known || !(item.view || item.kind === "down")) return;
        end(item.x);
        if (item.view) begin = item;
      });
      if (begin) this.open.push({ x: begin.x, rect: this.band(bands, begin, this.at) });
      const claims = items.filter((item, k) => item.host === i && k < known && item.kind === "lock");
      claims.forEach((item, k) => {
        if (!item.state) return;
        const rect = this.claim(lines, item, claims[k + 1]?.x ?? this.at);
        if (!claims[k + 1]) this.open.push({ x: item.x, rect });
      });
    });
    const last = new Map(); // the item above in the column of a message
    items.forEach((item, k) => {
      if (item.x > to || item.x + item.width < from) return;
      if (item.host === undefined) {
        shape("line", { class: item.kind, x1: item.x, x2: item.x, y1: 0, y2: height }, lines);
        return;
      }
      const y = top + lane * (item.host + 0.5), x = item.x + item.width / 2;
      const g = shape("g", { class: k < known ? "" : "later", transform: `translate(${x} ${y})` }, this.content);
      const kind = item.view ? "view" : item.message ? `message from-${item.message[0]}`
        : item.kind === "lock" && item.state ? item.state : "mark";
      shape("rect", { class: kind, x: -item.width / 2, y: -11, width: item.width, height: 22, rx: item.view ? 5 : 11 }, g);
      shape("text", { class: kind, y: 5 }, g, item.text);
      if (!item.message || k >= known) return;
      const before = last.get(item.message);
      if (before) shape("line", { class: `same from-${item.message[0]}`, x1: before.x, y1: before.y, x2: x, y2: y }, lines);
      last.set(item.message, { x, y });
    });
  }

  // claim draws how long a program holds the lock, or waits for it.
  claim(parent, item, end) {
    const thick = item.state === "holds" ? 32 : 3, y = top + lane * (item.host + 0.5) - thick / 2;
    const width = Math.max(end - item.x, 0);
    return shape("rect", { class: `claim ${item.state}`, x: item.x, y, width, height: thick, rx: 6 }, parent);
  }

  // band draws how long a program has a view. Views at the same time have different tints.
  band(parent, item, end) {
    const tint = item.members.length === daemons.length ? "all" : item.members.includes(0) ? "one" : "other";
    return shape("rect", { class: `band ${tint}`, x: item.x, y: top + lane * item.host, width: Math.max(end - item.x, 0), height: lane }, parent);
  }
}
