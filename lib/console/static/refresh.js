// Keeps a page up to date that the server renders.

import { labelTables } from "./columns.js";
import { write } from "./text.js";

// Rates are means of ten seconds, so a shorter pause would only cost the server more.
const REFRESH_MS = 3000;
// The pause for pages whose data is expensive, and rarely changes.
const SLOW_REFRESH_MS = 5000;
const TIMEOUT_MS = 15_000;
// The pause after a key stroke in the filter.
const TYPING_MS = 250;

// Makes `shown` equal to `fresh`. Nodes stay in place, so that tooltips, selections and scrolling outlast an update.
function patch(shown, fresh) {
  const isKept = (node) => node.dataset?.keep !== undefined;
  if (shown.nodeName !== fresh.nodeName || isKept(shown) !== isKept(fresh)) return shown.replaceWith(fresh);
  if (shown.nodeName === "DETAILS") fresh.open = shown.open;
  if (isKept(shown) || shown.isEqualNode(fresh)) return;
  if (shown.nodeType === Node.TEXT_NODE) {
    shown.data = fresh.data;
    return;
  }
  for (const name of shown.getAttributeNames()) if (!fresh.hasAttribute(name)) shown.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (shown.getAttribute(name) !== value) shown.setAttribute(name, value);
  const [before, after] = [[...shown.childNodes], [...fresh.childNodes]];
  before.forEach((child, index) => (index < after.length ? patch(child, after[index]) : child.remove()));
  shown.append(...after.slice(before.length));
}

// Adds the date in the reader's time zone.
function addDates(main) {
  for (const time of main.querySelectorAll("time[data-ms]")) {
    const stored = new Date(Number(time.dataset.ms));
    time.dateTime = stored.toISOString();
    time.prepend(`${stored.toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" })} · `);
  }
}

// Returns the element with this id from a response, or null.
async function load(url, id) {
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (response.redirected || response.status === 401) location.assign("/login");
    return new DOMParser().parseFromString(await response.text(), "text/html").getElementById(id);
  } catch {
    return null;
  }
}

// Refreshes the notices about requests on a page about packets. Without a response, the last ones stay.
export async function followNotices(place) {
  const fresh = !document.hidden && await load("/notices", place.id);
  if (fresh) patch(place, fresh);
  setTimeout(() => followNotices(place), SLOW_REFRESH_MS);
}

// Refreshes `main` while the page is visible, and calls `updated` after each change.
export function keepFresh(main, updated) {
  const form = main.querySelector("form");
  // The server chooses between rates and totals only when the page opens, so numbers never change their meaning unasked.
  const chosenUrl = () => {
    const url = new URL(location);
    if (form) url.search = new URLSearchParams([...new FormData(form)].filter(([, value]) => value));
    return url;
  };
  let timer = 0;
  const after = (pause) => {
    clearTimeout(timer);
    timer = setTimeout(refresh, pause);
  };
  const show = (isLive) => {
    write(document.getElementById("live"), isLive ? "live" : "no response", `live ${isLive ? "good" : "bad"}`);
    document.body.classList.toggle("stale", !isLive);
    updated();
    after("slow" in main.dataset ? SLOW_REFRESH_MS : REFRESH_MS);
  };
  async function refresh() {
    if (document.hidden) return;
    const own = timer;
    const fresh = await load(chosenUrl(), main.id);
    // The reader has changed the filter meanwhile.
    if (own !== timer) return;
    if (fresh) {
      addDates(fresh);
      labelTables(fresh);
      patch(main, fresh);
    }
    show(Boolean(fresh));
  }
  form?.addEventListener("submit", (event) => event.preventDefault());
  form?.addEventListener("input", () => {
    history.replaceState(null, "", chosenUrl());
    after(TYPING_MS);
  });
  document.addEventListener("visibilitychange", () => after(0));
  addDates(main);
  labelTables(main);
  show(true);
}
