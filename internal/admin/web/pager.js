// SPDX-License-Identifier: Apache-2.0

// A list of the data that the reader sees page by page.

import { Failed, Forgotten } from "./api.js";
import { $, make, say } from "./dom.js";

export class Pager {
  // The elements ID-pages, ID-note and, if there is one, ID-prefix belong to the list. what names its entries. changed
  // is called when the reader wants other entries.
  constructor(id, what, changed) {
    this.note = $(id + "-note");
    this.filter = $(id + "-prefix");
    this.bar = $(id + "-pages");
    const button = (text, go) => {
      const e = make("button", "", this.bar);
      Object.assign(e, { type: "button", textContent: text, ariaLabel: `${text} ${what}` });
      e.addEventListener("click", () => {
        if (e.ariaDisabled === "true" || this.loaded !== this.wish) return; // a disabled button would lose the focus
        go();
        this.wish++;
        changed();
      });
      return e;
    };
    this.previous = button("Previous", () => this.trail.pop());
    this.number = make("span", "quiet", this.bar);
    this.next = button("Next", () => this.trail.push(this.entries.at(-1)));
    this.filter?.addEventListener("input", () => {
      this.trail = [];
      this.wish++;
      changed();
    });
    this.wish = 0; // counts the reader's choices, so that a late answer is not shown under a newer one
    this.reset();
  }

  reset() {
    this.trail = []; // the last entry of each earlier page
    this.entries = [];
    this.wish++;
    if (this.filter) this.filter.value = "";
    this.bar.hidden = true;
    say(this.note, "");
  }

  get prefix() { return this.filter?.value ?? ""; }

  // search shows the entries with a prefix, as if the reader had typed it.
  search(prefix) {
    this.filter.value = prefix;
    this.filter.dispatchEvent(new Event("input"));
  }

  // load asks for the present page, and returns the answer. ask gets the entry before that page, if there is one.
  // none is the note for an empty list.
  async load(ask, none) {
    const wish = this.wish;
    let page;
    try {
      page = await ask(this.trail.at(-1));
    } catch (error) {
      if (!(error instanceof Failed) || error.status === 401 || error.status >= 500) throw error; // the card ages
      page = { entries: [], error };
    }
    if (wish !== this.wish) throw new Forgotten();
    this.loaded = wish;
    this.entries = page.entries;
    const nothing = this.trail.length ? "No more follow." : this.prefix ? "None begins with this." : none;
    say(this.note, page.error?.message ?? (page.entries.length ? "" : nothing));
    this.bar.hidden = !page.more && !this.trail.length;
    this.previous.ariaDisabled = !this.trail.length;
    this.next.ariaDisabled = !page.more || !page.entries.length;
    say(this.number, `Page ${this.trail.length + 1}`);
    return page;
  }
}
