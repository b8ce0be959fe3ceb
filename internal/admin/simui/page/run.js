// SPDX-License-Identifier: Apache-2.0

// A run has the simulator's data about one history, and returns the state at any time. Times are microseconds.

const daemons = ["a", "b", "c", "d", "e"];
const users = ["Ada", "Ben", "Cem", "Dee", "Eli"];

// upTo returns the number of entries that began at a time or before. The list is sorted by this field.
function upTo(list, time, field = "at") {
  let low = 0, high = list.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (list[middle][field] <= time) low = middle + 1;
    else high = middle;
  }
  return low;
}

class Run {
  constructor(seed, actions) {
    this.seed = seed;
    this.clear();
    this.take(evensong.open(seed, actions));
  }

  clear() {
    this.end = 0; // so far
    this.over = false;
    this.failure = "";
    this.flights = [];
    this.tokens = new Map(); // flights of the token of each ring
    this.carried = new Map(); // time when each message was sent
    this.said = [];
    this.events = [];
    this.networks = []; // the parts of the network, each with its start
    this.hosts = daemons.map(() => []);
    this.receipts = daemons.map(() => []);
    this.locks = daemons.map(() => []);
    this.layout = new Layout();
  }

  take(text) {
    const answer = JSON.parse(text);
    if (answer.error) throw new Error(answer.error);
    const scene = answer.scene;
    this.actions = answer.actions;
    this.end = scene.now;
    this.over = Boolean(scene.over);
    this.failure = scene.failure ?? "";
    for (const f of scene.flights ?? []) {
      this.flights.push(f);
      if (f.kind === "token") {
        if (!this.tokens.has(f.ring)) this.tokens.set(f.ring, []);
        this.tokens.get(f.ring).push(f);
      }
      for (const m of f.messages ?? []) if (!this.carried.has(m)) this.carried.set(m, f.sent);
    }
    const items = (scene.receipts ?? []).map((r) => ({ ...r, text: r.message ?? r.members.map((m) => daemons[m]).join(" ") }));
    for (const h of scene.hosts ?? []) {
      const before = this.hosts[h.host].at(-1);
      this.hosts[h.host].push(h);
      const change = before && (before.state === "down") !== (h.state === "down") ? { down: "crash" }[h.state] ?? "start" : before?.paused !== h.paused && h.paused ? "pause" : "";
      if (change) items.push({ at: h.at, host: h.host, kind: h.state, text: change });
      if (before?.part === h.part) continue;
      if (this.networks.at(-1)?.at !== h.at) {
        this.networks.push({ at: h.at, parts: [...(this.networks.at(-1)?.parts ?? [])] });
        if (before) items.push({ at: h.at, wall: true });
      }
      this.networks.at(-1).parts[h.host] = h.part;
    }
    for (const l of scene.locks ?? []) {
      const before = this.locks[l.host].at(-1)?.state;
      this.locks[l.host].push(l);
      const text = { waits: "asks", holds: "holds" }[l.state] ?? "gives up";
      if (l.state !== before) items.push({ at: l.at, host: l.host, kind: "lock", state: l.state, text });
    }
    for (const r of scene.receipts ?? []) this.receipts[r.host].push(r);
    for (const item of items.sort((a, b) => a.at - b.at)) {
      if (item.wall) this.layout.wall(item.at, new Set(this.networks[upTo(this.networks, item.at) - 1].parts).size > 1 ? "gap" : "whole");
      else this.layout.add(item);
    }
    this.said.push(...(scene.said ?? []));
    this.events.push(...(scene.events ?? []));
  }

  // advance continues the history to a time, if it is not there yet.
  advance(time) {
    if (time > this.end && !this.over && !this.failure) this.take(evensong.advance(Math.floor(time)));
  }

  // act performs an action at a time. It replaces the later history.
  act(time, action) {
    if (time < this.end) {
      const actions = this.actions;
      this.clear();
      this.take(evensong.open(this.seed, actions));
      this.advance(time);
    }
    this.take(evensong.act(action));
  }

  host(i, time) { return this.hosts[i][Math.max(upTo(this.hosts[i], time) - 1, 0)]; }

  // lock returns what a program knows about the lock.
  lock(i, time) { return this.locks[i][upTo(this.locks[i], time) - 1] ?? {}; }

  get hasLock() { return this.actions.startsWith("0data"); }

  // moving lists the packets in flight.
  moving(time) {
    const longest = 20000; // no packet takes longer
    const near = this.flights.slice(upTo(this.flights, time - longest, "sent"), upTo(this.flights, time, "sent"));
    return near.filter((f) => f.arrives > time);
  }

  // resting lists the hosts that have a token.
  resting(time) {
    const at = [];
    for (const [ring, flights] of this.tokens) {
      const last = flights[upTo(flights, time, "sent") - 1];
      if (!last || last.lost || last.arrives > time) continue;
      const host = this.host(last.to, time);
      if (host.state === "ring" && host.ring === ring || host.state === "agreeing" && time - last.arrives < 100000) at.push(last.to);
    }
    daemons.forEach((_, i) => {
      const host = this.host(i, time);
      if (host.state === "ring" && host.members.length === 1) at.push(i);
    });
    return at;
  }

  // waiting lists the messages that a daemon has not sent yet.
  waiting(i, time) {
    const said = upTo(this.said, time);
    return this.said.slice(Math.max(said - 40, 0), said)
      .filter((s) => s.host === i && (this.carried.get(s.message) ?? Infinity) > time && this.host(i, time).state !== "down")
      .map((s) => s.message);
  }

  // view returns a program's view, and the messages that it has received since.
  view(i, time) {
    const all = this.receipts[i].slice(0, upTo(this.receipts[i], time)), now = all.findLastIndex((r) => r.view);
    return { members: all[now].members, messages: all.slice(now + 1).map((r) => r.message) };
  }
}
