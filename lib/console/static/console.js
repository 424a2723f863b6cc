// Receives events, updates the page, and handles the keyboard.

import { History } from "./history.js";
import { List } from "./list.js";
import { followNotices, keepFresh } from "./refresh.js";
import { views } from "./views.js";
import { element, many, span, write } from "./text.js";

const { view: viewName, name } = document.body.dataset;
const at = (id) => document.getElementById(id);
// Time without an event after which the data counts as old.
const STALE_MS = 3500;
const AGAIN_MS = 5000;
// Timeout for the request that finds out why there are no events.
const REASON_MS = 3000;
// Maximum number of performance entries for tests.
const MEASURES = 600;

const state = { head: null, at: 0, past: [], tables: {} };
let list = null;
let heard = 0;
let measured = 0;
// The node's reason for not sending events, if it gave one.
let reason = "";

function take(all, isChange) {
  state.head = all.head;
  state.at = all.at;
  if (!isChange) {
    state.past = all.past;
    state.tables = all.tables;
    return;
  }
  for (const [name, changed] of Object.entries(all.tables)) {
    const { moving } = state.tables[name];
    for (const [row, numbers] of Object.entries(changed)) moving[row] = numbers;
  }
}

function strip() {
  const head = state.head;
  const fact = (id, text, more, className = "") => {
    const [, value, rest] = at(id).children;
    write(value, text, className);
    write(rest, more, "more");
  };
  const isBroken = head.broken > 0;
  const keeper = head.zookeeper;
  fact("promise", isBroken ? `broken for ${head.broken}` : !head.limits ? "–" : head.partial ? "kept here" : "kept",
    head.limits ? many(head.limits, "packet limit", "packet limits") : "no packet limits", isBroken ? "bad" : head.limits && !head.partial ? "good" : "quiet");
  fact("leader", head.leader || (keeper ? "none" : "not needed"), keeper ? `term ${head.term}` : "standalone node",
    head.leader || !keeper ? "" : "bad");
  fact("zookeeper", !keeper ? "not used" : keeper.connected ? "connected" : "lost",
    keeper ? `for ${span(keeper.since)}` : "standalone node", keeper && !keeper.connected ? "bad" : "");
  const gone = head.members - head.live;
  const floor = head.onFloor ? many(head.onFloor, "on its floor", "on their floors") : "none on its floor";
  fact("members", head.members ? `${head.live} of ${head.members}` : "1",
    floor, gone > 0 || head.onFloor > 0 ? "warn" : "");
  const waits = head.pending ? `${head.pending} not yet there` : "everywhere";
  fact("policy", head.policy ? `revision ${head.policy}` : "none",
    head.trial !== null ? `on trial, ${head.trial} s left` : waits, head.trial !== null || head.pending ? "warn" : "");
  const here = `Rates and shares are those of ${head.node} alone.`;
  notice("notice", !head.partial ? "" : head.leader
    ? `${head.leader} leads, but ${head.node} cannot reach it. ${here}`
    : `No node leads: shares stay in force until their leases end; then each limit's on_expiry applies. ${here}`);
}

function notice(id, text) {
  const place = at(id);
  place.hidden = !text;
  write(place, text);
}

function follow() {
  const paths = { limit: `/events/limits/${encodeURIComponent(name)}`, node: `/events/nodes/${encodeURIComponent(name)}` };
  const path = paths[viewName] ?? "/events";
  const source = new EventSource(path);
  const hear = (isChange) => (event) => {
    const begin = performance.now();
    heard = begin;
    reason = "";
    take(JSON.parse(event.data), isChange);
    strip();
    view.update(state, isChange);
    live();
    performance.measure("weir-script", { start: begin, end: performance.now() });
    measure(begin);
  };
  source.addEventListener("all", hear(false));
  source.addEventListener("change", hear(true));
  source.addEventListener("error", () => {
    // The browser reconnects by itself, unless the request was refused.
    if (source.readyState !== EventSource.CLOSED) return;
    live();
    ask(path).then(() => setTimeout(follow, AGAIN_MS));
  });
}

// Finds out why there are no events. If the session has ended, opens the log-in form.
async function ask(path) {
  const ended = new AbortController();
  const end = setTimeout(() => ended.abort(), REASON_MS);
  try {
    const answer = await fetch(path, { signal: ended.signal });
    if (answer.status === 401) location.assign("/login");
    else if (!answer.ok) reason = (await answer.text()).trim();
  } catch { /* The page shows that there is no answer. */ }
  clearTimeout(end);
  ended.abort();
  live();
}

// Measures the time from an event until it has been painted.
function measure(start) {
  requestAnimationFrame(() => setTimeout(() => {
    if (measured === MEASURES) {
      performance.clearMeasures();
      measured = 0;
    }
    measured += 1;
    performance.measure("weir-update", { start, end: performance.now() });
  }));
}

function live() {
  // Without any event, the time since the page was opened.
  const age = performance.now() - heard;
  const isLive = heard > 0 && age < STALE_MS;
  const text = isLive ? `live from ${state.head.node}` : heard > 0 ? `${span(age / 1000)} old` : "connecting…";
  write(at("live"), text, `live ${isLive ? "good" : heard > 0 ? "bad" : "quiet"}`);
  document.body.classList.toggle("stale", heard > 0 && !isLive);
  const why = reason || `${heard > 0 ? state.head.node : "this node"} does not answer.`;
  notice("lapse", isLive || age < STALE_MS ? ""
    : heard > 0 ? `This data is ${span(age / 1000)} old: ${why}` : `No data yet: ${why}`);
}

function theme() {
  const signs = { auto: "◐", dark: "●", light: "○" };
  write(at("theme"), signs[document.documentElement.dataset.theme]);
}

function sorts() {
  const select = at("sort");
  if (!select || !list) return;
  list.columns.forEach((column, index) => {
    if (!column.order) return;
    const option = element("option", "", `by ${column.title.toLowerCase()}`);
    option.value = index;
    select.append(option);
  });
  const show = () => { select.value = list.sorted.column; };
  select.addEventListener("change", () => list.sort(Number(select.value)));
  list.place.addEventListener("sorted", show);
  show();
}

function keys(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || at("token")) return;
  const dialog = at("keys");
  const search = at("search");
  if (event.target === search) {
    if (event.key === "Escape") { search.value = ""; search.dispatchEvent(new Event("input", { bubbles: true })); search.blur(); }
    if (event.key === "Enter" || event.key === "ArrowDown") { search.blur(); list?.step(0); event.preventDefault(); }
    return;
  }
  if (dialog.open || event.target.closest?.("select")) return;
  const does = {
    ...list && {
      j: () => list.step(1), ArrowDown: () => list.step(1),
      k: () => list.step(-1), ArrowUp: () => list.step(-1),
    },
    Enter: () => event.target.closest?.("a, button") ? undefined : list?.openSelected(),
    Backspace: () => {
      const { pathname } = document.querySelector("nav [aria-current]");
      location.assign(pathname === location.pathname ? "/" : pathname);
    },
    "/": () => search?.focus(),
    s: () => list?.nextSort(),
    ...Object.fromEntries([...document.querySelectorAll("nav a")].map((link, index) => [index + 1, () => link.click()])),
    t: () => { window.weirNextTheme(); },
    "?": () => dialog.showModal(),
  }[event.key];
  if (!does) return;
  if (event.key !== "Enter") event.preventDefault();
  does();
}

at("theme").addEventListener("click", () => window.weirNextTheme());
at("help").addEventListener("click", () => at("keys").showModal());
document.addEventListener("weir-theme", theme);
addEventListener("keydown", keys);
theme();

const view = views[viewName]?.(name, state);
if (view) {
  list = new List(at("list"), view.columns, view);
  view.list = list;
  at("search")?.addEventListener("input", (event) => list.search(event.target.value));
  sorts();
  follow();
  live();
  setInterval(live, 1000);
}
if (at("request-notices")) followNotices(at("request-notices"));
if (at("figures")) {
  let charts = null;
  keepFresh(at("figures"), () => {
    const place = document.querySelector(".history");
    if (place && place !== charts?.place) charts = new History(place);
  });
}
