// SPDX-License-Identifier: Apache-2.0

// Keys, values and names of the data, which can be any bytes. A byte outside of UTF-8 is kept as half of a surrogate
// pair, U+DC80 to U+DCFF, which no text has.

import { make } from "./dom.js";

const character = new RegExp("[\\xc2-\\xdf][\\x80-\\xbf]|" +
  "(?:\\xe0[\\xa0-\\xbf]|\\xed[\\x80-\\x9f]|[\\xe1-\\xec\\xee\\xef][\\x80-\\xbf])[\\x80-\\xbf]|" +
  "(?:\\xf0[\\x90-\\xbf]|\\xf4[\\x80-\\x8f]|[\\xf1-\\xf3][\\x80-\\xbf])[\\x80-\\xbf]{2}|[\\x80-\\xff]", "g");
const utf8 = new TextDecoder("utf-8", { ignoreBOM: true });

// These characters are invisible, look like a blank, or change the direction of a line.
const unseen = "(?! )[\\p{C}\\p{Z}\\p{Default_Ignorable_Code_Point}]";
const unseenInLine = new RegExp(`((?:${unseen})+)`, "u");
const unseenInText = new RegExp(`((?:(?![\\n\\t])${unseen})+)`, "u");

// octets turns a result of atob into bytes.
export const octets = (binary) => Uint8Array.from(binary, (c) => c.charCodeAt(0));

// decode returns the text of a result of atob. cut says that its end may be the beginning of a character.
export function decode(binary, cut) {
  const text = binary.replace(character, (c) =>
    (c.length > 1 ? utf8.decode(octets(c)) : String.fromCharCode(0xdc00 + c.charCodeAt(0))));
  return cut ? text.replace(/[\udcc2-\udcf4][\udc80-\udcbf]{0,2}$/u, "") : text;
}

function escape(c) {
  const n = c.codePointAt(0), hex = (x, digits) => x.toString(16).padStart(digits, "0");
  if (n < 0x80 || n >= 0xdc80 && n <= 0xdcff) {
    return { "\n": "\\n", "\r": "\\r", "\t": "\\t" }[c] ?? "\\x" + hex(n & 0xff, 2);
  }
  return n > 0xffff ? "\\U" + hex(n, 8) : "\\u" + hex(n, 4);
}

// shorten returns at most so many characters of a text: its beginning and its end.
export function shorten(text, most) {
  if (text.length <= most) return text;
  const first = [...text.slice(0, 2 * most)], last = [...text.slice(-2 * most)], end = Math.floor(most / 3);
  return first.length <= most ? text : `${first.slice(0, most - end).join("")}…${last.slice(-end).join("")}`;
}

// write shows a text, with escapes for what a reader could not see. They have a style of their own, so that the byte
// \xff differs from these four characters. With lines, the text keeps its line breaks and tabs.
const written = new WeakMap();
export function write(e, text, lines) {
  if (written.get(e) === text) return; // a selection stays
  written.set(e, text);
  e.replaceChildren();
  text.split(lines ? unseenInText : unseenInLine).forEach((run, i) => {
    if (i % 2) make("span", "escape", e).textContent = [...run].map(escape).join("");
    else if (run) e.append(run);
  });
}
