// SPDX-License-Identifier: Apache-2.0

// The visitor's actions: choose histories, cause faults, and share moments.

const build = document.querySelector("meta[name=build]").content;

// --- Actions

const chosen = () => [...$("hosts").querySelectorAll("input")].map((box) => box.checked);

// deeds are the buttons. Their texts depend on the chosen daemons.
const deeds = [
  { id: "say", text: () => "Send a message", can: (hosts) => hosts.some((h) => h.state !== "down") },
  { id: "lose", text: () => "Lose the next message", can: (hosts) => hosts.length > 0 && hosts.length < daemons.length },
  {
    id: "pause", text: (hosts) => (all(hosts, "paused") ? "Resume daemon" : "Pause daemon"),
    can: (hosts) => hosts.some((h) => h.state !== "down"),
  },
  { id: "kill", text: (hosts) => (all(hosts, "down") ? "Start again" : "Crash"), can: (hosts) => hosts.length > 0 },
  { id: "cut", text: () => "Cut off", can: (hosts) => hosts.length > 0 && hosts.length < daemons.length },
  {
    id: "lock", text: (hosts) => (hosts.some((h) => h.lock) ? "Release the lock" : "Ask for the lock"),
    can: (hosts) => hosts.some((h) => h.state !== "down"),
  },
];
const all = (hosts, what) => hosts.length > 0 && hosts.every((h) => (what === "paused" ? h.paused : h.state === what));
// words are the actions that differ from the id of their button.
const words = { "Resume daemon": "resume", "Start again": "start", "Release the lock": "unlock" };

const chosenHosts = () =>
  chosen().flatMap((is, i) => (is ? [{ ...run.host(i, time), lock: run.lock(i, time).state }] : []));
const talks = () => /talk$/.test(run.actions.split(",").filter((a) => /talk|hush/.test(a) && parseInt(a) * 1000 <= time).at(-1) ?? "");

function actions() {
  const hosts = chosenHosts(), names = daemons.filter((_, i) => chosen()[i]).join(" ");
  for (const deed of deeds) {
    say(deed.button, deed.text(hosts));
    set(deed.button, "aria-label", `${deed.text(hosts)}: ${names || "choose daemons first"}`);
    deed.button.disabled = !deed.can(hosts);
    deed.button.hidden = deed.id === "lock" && !run.hasLock;
  }
  $("heal").disabled = new Set(daemons.map((_, i) => run.host(i, time).part)).size < 2;
  set($("talk"), "aria-pressed", talks());
}

function act(action) {
  tell(null, "This history is yours. Go on, share it, or begin one of those above.");
  try {
    run.act(time, action);
  } catch (error) {
    return notice(`That is not possible: ${error.message}.`);
  }
  forget();
  show(run.end);
  if (!still.matches) play(true);
}

function buttons() {
  daemons.forEach((name, i) => {
    const label = make("label", `host from-${name}`, $("hosts"), `${name} ${users[i]}`), box = make("input");
    box.type = "checkbox";
    box.checked = i > 2;
    box.addEventListener("change", () => show(time));
    label.prepend(box);
    make("li", "", $("programs"));
  });
  for (const deed of deeds) {
    deed.button = make("button");
    deed.button.type = "button";
    deed.button.addEventListener("click", () => {
      const word = words[deed.button.textContent] ?? deed.id;
      act(`${word}.${daemons.filter((_, i) => chosen()[i]).join("")}`);
    });
    $("heal").before(deed.button);
  }
}

function choose(i) {
  const box = $("hosts").querySelectorAll("input")[i];
  box.checked = !box.checked;
  show(time);
}

// slice cuts the network between two sides, unless all daemons are on one side.
function slice(sides) {
  const side = daemons.filter((_, i) => sides[i] !== sides[0]);
  if (side.length > 0) act("cut." + side.join(""));
}

// --- Histories

function open(seed, list, at, moving) {
  try {
    run = new Run(seed, list);
  } catch (error) {
    notice(`This link does not work: ${error.message}.`);
    run = new Run("1", "0talk");
  }
  forget();
  show(at);
  play(moving);
}

// read opens the moment in the page's address, or the first one.
function read(moments) {
  const link = new URLSearchParams(location.hash.slice(1));
  if (!link.has("seed")) return begin(moments[0]);
  notice(link.get("build") && link.get("build") !== build
    ? `This link is from build ${link.get("build")}; this page is build ${build}. It may show another history.` : "");
  tell(null, "A shared moment. Play it, or go back to see how it came about.");
  open(link.get("seed"), link.get("do") ?? "", Number(link.get("at")) || 0, false);
}

function begin(moment) {
  if (location.hash) history.replaceState(null, "", location.pathname); // remove the shared moment
  notice("");
  tell(moment, moment.text);
  open(String(moment.seed), moment.actions, 0, !still.matches);
}

function tell(moment, text) {
  chapter = moment;
  say($("story"), text);
  $("onward").hidden = true;
  for (const b of $("moments").children) set(b, "aria-pressed", b.dataset.name === moment?.name);
}

// conclude offers the next history at the end of one. Visitors can also continue this one.
function conclude() {
  const next = $("moments").querySelector("[aria-pressed=true]")?.nextElementSibling;
  chapter = null;
  play(false);
  if (!next) return say($("story"), "It is your turn: choose daemons, and break something.");
  say($("onward"), `Next: ${next.textContent}`);
  $("onward").hidden = false;
}

async function share() {
  history.replaceState(null, "", `#at=${Math.round(time)}&seed=${run.seed}&do=${run.actions}&build=${build}`);
  $("link").hidden = false;
  $("address").value = location.href;
  $("address").select();
  try {
    await navigator.clipboard.writeText(location.href);
    say($("news"), "The link is in the clipboard.");
  } catch {
    // The visitor copies the link from the field, because insecure pages cannot write to the clipboard.
  }
}

// drawing returns the picture and the diagram as one SVG file. It includes the styles, also for dark screens.
function drawing() {
  const wide = diagram.used(), scale = 0.7, size = { width: wide + 440 * scale + 48, height: 420 * scale + 16 };
  const out = shape("svg", { xmlns: svgName, viewBox: `0 0 ${size.width} ${size.height}`, ...size, "font-family": "system-ui, sans-serif" });
  const rules = [...document.styleSheets[0].cssRules].filter((r) => /^(:root|svg|\.from|#ring|#lanes)|prefers-color/.test(r.selectorText ?? r.conditionText));
  shape("style", {}, out, rules.map((r) => r.cssText).join("\n"));
  shape("rect", { width: "100%", height: "100%", rx: 12, fill: "var(--card)" }, out);
  const put = (svg, place) => {
    const copy = svg.cloneNode(true);
    for (const [name, value] of Object.entries(place)) copy.setAttribute(name, value);
    for (const e of copy.querySelectorAll("[style*=none], .chosen")) e.remove();
    out.append(copy);
  };
  put($("ring"), { x: 8, y: 8, width: 440 * scale, height: 420 * scale });
  put($("lanes"), { x: 440 * scale + 28, y: (size.height - height) / 2, width: wide, height, viewBox: `0 0 ${wide} ${height}` });
  return new XMLSerializer().serializeToString(out);
}

function save() {
  const link = make("a");
  link.href = URL.createObjectURL(new Blob([drawing()], { type: "image/svg+xml" }));
  link.download = "evensong.svg";
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 1000);
}

// --- The beginning

async function start() {
  picture = new Picture($("ring"), choose, slice);
  diagram = new Diagram($("lanes"), (to) => { play(false); show(to); });
  buttons();
  const go = new Go();
  const text = atob($("program").textContent), packed = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) packed[i] = text.charCodeAt(i);
  const program = new Response(new Blob([packed]).stream().pipeThrough(new DecompressionStream("gzip")), { headers: { "Content-Type": "application/wasm" } });
  const { instance } = await WebAssembly.instantiateStreaming(program, go.importObject);
  go.run(instance).then(() => stop(new Error("its program has ended")));
  $("program").remove();
  const { moments } = JSON.parse(evensong.moments());
  for (const m of moments) {
    const b = make("button", "", $("moments"), m.title);
    b.type = "button";
    b.dataset.name = m.name;
    b.addEventListener("click", () => begin(m));
  }
  for (const e of document.querySelectorAll("[disabled]")) e.disabled = false;
  read(moments);
  performance.mark("picture");
  addEventListener("hashchange", () => read(moments));
  addEventListener("resize", () => show(time));
}

$("play").addEventListener("click", () => play(!playing));
$("next").addEventListener("click", () => { play(false); step(); });
$("back").addEventListener("click", () => { play(false); back(); });
$("time").addEventListener("input", () => { play(false); show(Number($("time").value)); });
$("onward").addEventListener("click", () => $("moments").querySelector("[aria-pressed=true]").nextElementSibling.click());
$("heal").addEventListener("click", () => act("heal"));
$("talk").addEventListener("click", () => act(talks() ? "hush" : "talk"));
$("share").addEventListener("click", share);
$("save").addEventListener("click", save);
// After a click, Space is a shortcut again. A reader who has reached a control by keyboard presses it with Space.
let clicked = false;
addEventListener("pointerdown", () => { clicked = true; });
addEventListener("keydown", (event) => {
  if (event.key === "Tab") clicked = false;
  const button = { " ": "play", ArrowLeft: "back", ArrowRight: "next" }[event.key], { target } = event;
  if (!button || event.ctrlKey || event.altKey || event.metaKey) return;
  if (target.matches("select, input:not([type=checkbox])")) return; // these have their own keys
  if (button === "play" && target !== document.body && !clicked) return;
  if (clicked) target.blur();
  event.preventDefault();
  $(button).click();
});

start().catch(stop);
