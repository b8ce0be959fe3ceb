// SPDX-License-Identifier: Apache-2.0

// The page at a given time, and the progress of time.

const $ = (id) => document.getElementById(id);
const still = matchMedia("(prefers-reduced-motion: reduce)");
const stillPause = 2500; // between two events without motion, in milliseconds
const quiet = 25000; // after this time without news, the history plays faster

let run, picture, diagram;
let time = 0; // shown by the page, in microseconds
let playing = false;
let pace = 1;
let timer = 0;
let chapter = null; // the prepared history that plays, until its end

function make(tag, name, parent, text) {
  const e = document.createElement(tag);
  if (name) e.className = name;
  if (text) e.textContent = text;
  parent?.append(e);
  return e;
}

// --- Time

function frame(at) {
  if (!playing || still.matches) return;
  const passed = Math.min(at - (frame.last || at), 100); // too low if the tab was hidden
  frame.last = at;
  const news = run.events[upTo(run.events, time) - 1]?.at ?? 0;
  const busy = time - news < quiet || run.moving(time).some((f) => f.messages) || daemons.some((_, i) => run.waiting(i, time).length > 0);
  pace += ((busy ? 1 : 6) - pace) * Math.min(passed / 300, 1);
  show(time + passed * pace * Number($("speed").value));
  if (run.over && time >= run.end) play(false);
  requestAnimationFrame(frame);
}

function play(on) {
  playing = on;
  frame.last = 0;
  clearInterval(timer);
  say($("play"), on ? "Pause" : "Play");
  if (!on) return;
  if (still.matches) timer = setInterval(step, stillPause);
  else requestAnimationFrame(frame);
}

// step goes to the next event: to the end of its microsecond. After the last event, it stays.
function step() {
  const from = time;
  for (let k = 0; k < 500; k++) {
    const next = run.events[upTo(run.events, from)];
    if (next) return show(next.at + 1);
    if (run.over || run.failure) break;
    run.advance(run.end + 10000);
  }
  show(chapter ? run.end : from); // a prepared history ends
  if (!chapter) play(false);
}

function back() {
  const before = run.events[upTo(run.events, time - 2) - 1];
  show(before ? before.at + 1 : 0);
}

// --- Contents

function show(to) {
  time = Math.max(to, 0);
  const ends = chapter && time >= chapter.end * 1000;
  if (ends) time = chapter.end * 1000;
  try {
    run.advance(time);
  } catch (error) {
    return stop(error);
  }
  time = Math.min(time, run.end);
  picture.draw(run, time, chosen());
  diagram.draw(run, time, playing);
  const slider = $("time");
  if (Number(slider.max) < run.end) slider.max = Math.ceil(run.end);
  slider.value = time;
  const clock = `${(time / 1e6).toFixed(3)} s`;
  say($("clock"), clock);
  set(slider, "aria-valuetext", clock);
  events();
  programs();
  $("about-views").hidden = run.hasLock;
  $("about-lock").hidden = !run.hasLock;
  actions();
  if (run.failure) notice(`You have found a bug in Evensong. Please report it with the link to this moment. ${run.failure}`);
  if (ends) conclude();
}

let told = 0; // events in the list

function events() {
  const count = upTo(run.events, time), list = $("events"), last = run.events[count - 1];
  say($("now"), last?.text ?? "All five see each other. The token goes round.");
  if (count === told) return;
  while (told > count) {
    list.firstElementChild.remove();
    told--;
  }
  for (; told < count; told++) {
    const event = run.events[told];
    const item = make("li", event.kind);
    make("span", "at", item, `${(event.at / 1e6).toFixed(3)} s`);
    make("span", "", item, event.text);
    list.prepend(item);
  }
  if (last && last.kind !== "message") say($("news"), last.text);
}

// programs describes the diagram in words.
function programs() {
  daemons.forEach((_, i) => {
    const host = run.host(i, time), { members, messages } = run.view(i, time);
    say($("programs").children[i], host.state === "down" ? `${users[i]}: crashed.`
      : `${users[i]}: view of ${members.map((m) => users[m]).join(", ")}; since then ${messages.slice(-10).join(", ") || "no message"}.` +
        ({ holds: " Holds the lock.", waits: " Waits for the lock." }[run.lock(i, time).state] ?? ""));
  });
}

function notice(text) {
  $("notice").hidden = !text;
  say($("notice"), text);
}

function stop(error) {
  play(false);
  notice(`The simulator has stopped: ${error.message}`);
}

// forget makes the page draw everything again.
function forget() {
  told = 0;
  $("events").replaceChildren();
  $("time").max = Math.ceil(run.end);
  $("link").hidden = true;
}
