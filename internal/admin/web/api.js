// SPDX-License-Identifier: Apache-2.0

// The token, and requests to the daemon.

import { sentence } from "./dom.js";

const key = "evensong-token";

export const token = () => sessionStorage.getItem(key);
export const setToken = (text) => (text ? sessionStorage.setItem(key, text) : sessionStorage.removeItem(key));

// Failed is an error that the daemon has answered with. status is that of HTTP.
export class Failed extends Error {
  constructor(text, status) {
    super(text);
    this.status = status;
  }
}

// Forgotten ends a request whose answer is of no use: the token has changed, or the reader has chosen other data.
export class Forgotten extends Error {}

// now returns the time by the daemon's clock.
let clock = 0; // difference between that clock and the browser's
export const now = () => Date.now() + clock;

// exact keeps all digits of counters and versions, which have 64 bits. Old browsers give no source, and round them.
const exact = (_, value, context) =>
  (Math.abs(typeof value === "number" && value) > Number.MAX_SAFE_INTEGER && /^-?\d+$/.test(context?.source)
    ? BigInt(context.source) : value);

// get returns the answer to a request. patience is in milliseconds.
export async function get(path, patience) {
  const used = token();
  const answer = await fetch("." + path, { // a program may serve the page under a prefix
    headers: { Authorization: "Bearer " + used }, signal: AbortSignal.timeout(patience), cache: "no-store",
  });
  const body = JSON.parse(await answer.text(), path.startsWith("/v1/kv/") ? exact : undefined);
  if (token() !== used) throw new Forgotten();
  const date = Date.parse(answer.headers.get("Date"));
  if (Math.abs(date - now()) > 2000) clock = date - Date.now(); // the header has whole seconds
  if (answer.ok) return body;
  throw new Failed(sentence(body.error) + "." + (body.next ? ` ${sentence(body.next)}.` : ""), answer.status);
}

// dataPatience is for answers with data, which can have megabytes.
export const dataPatience = 15000;

// entries returns a page of a space or a map. It reads the daemon's own copy, which needs no majority and no update.
export function entries(names, query) {
  if (names.some((name) => name === "." || name === "..")) {
    throw new Failed("A browser cannot ask for a name that is one or two dots. Use: evensong kv list", 400);
  }
  const given = Object.entries({ ...query, stale: true }).filter(([, value]) => value);
  const text = String(new URLSearchParams(given)).replaceAll("%2F", "/"); // or the longest key would not fit
  return get(`/v1/kv/${names.map(encodeURIComponent).join("/")}?${text}`, dataPatience);
}
