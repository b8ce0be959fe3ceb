// SPDX-License-Identifier: Apache-2.0

// The problems of the cluster. The daemon judges and words them, as for "evensong status".

import { $, fill, list, make, say, sentence } from "./dom.js";

let few = 6; // findings to list; failures come first, and are always listed
let last = []; // the last arguments of show

export const fails = (f) => f.level !== "warning";
export const keyOf = (f) => `${f.kind} ${f.text} ${f.next}`;
export const title = (f) => sentence(f.summary);

// of returns the first finding about a daemon. Most warnings that a daemon reports are about others.
export const of = (name, found) =>
  found.find((f) => (f.about ?? (fails(f) || f.kind === "overload/starved" ? f.daemons : [])).includes(name));

// show lists the findings of a cluster with so many daemons.
export function show(found, size) {
  last = [found, size];
  const shown = found.filter((f, i) => i < few || fails(f));
  $("more-findings").hidden = shown.length === found.length;
  fill($("findings"), shown, keyOf, (f) => {
    const e = make("li", `notice ${f.level}`);
    e.dataset.kind = f.kind;
    make("strong", "name", e);
    make("span", "detail", e);
    return e;
  }, (e, f) => {
    const names = f.about ?? f.daemons;
    say(e.firstChild, `${size > 1 && names.length === size ? "All daemons" : list(names)}: ${f.text}`);
    say(e.lastChild, f.next);
  });
}

$("more-findings").addEventListener("click", () => {
  few = Infinity;
  show(...last);
});
