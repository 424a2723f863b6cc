// The content of each live page.

import { Chart, POINTS, sparkline } from "./charts.js";
import { History, fetchHistory } from "./history.js";
import { UNITS, amount, element, many, short, span, write } from "./text.js";

const at = (id) => document.getElementById(id);
const part = (of, all) => (all > 0 ? of / all : 0);
// Formats a rate, with a dash for 0.
const quietly = (number) => (number > 0 ? short(number) : "–");

const HELP = {
  Limit: "The limit, with the unit of its numbers.",
  "Last minute": "The offered rate. The dotted line is the budget.",
  Offered: "The traffic that matches the limit, per second: the sum of what is admitted and dropped.",
  Admitted: "The traffic that has passed, per second.",
  Dropped: "The traffic that this limit has dropped, per second.",
  "Dropped by other limits": "The traffic that matches this limit, but that another limit has dropped, per second.",
  Budget: "The rate that the limit allows: in all, or for each key.",
  Pressure: "The offered rate as a part of the budget or the share. A keyed limit has one for each key.",
  State: "The most urgent fact about this row.",
  Node: "The member of the fleet.",
  "Last report": "The time since the leader has received a report from it.",
  "Packet limits file": "The revision of the packet limits file that it enforces.",
  Share: "The rate that the node may admit.",
  Floor: "The share that needs no lease.",
  "Lease left": "The time for which the share lasts unless the leader renews it.",
  Source: "The address or network. A network includes the listed sources in it. The rates are estimates from sampled packets.",
  Minute: "The number of minutes before the present one.",
  "Dropped packets": "The packets of the whole minute, by reason.",
};
const explained = (columns) => columns.map((column) => ({ ...column, help: HELP[column.title] }));

// Returns the classes of a rate. It has its unit and its `tone` unless it is 0.
const rateLook = (rate, tone = "") => (rate > 0 ? `rate ${tone}` : "zero");

const number = (title, of, tone, name = title.toLowerCase()) => ({
  title,
  className: `number ${name}`,
  order: of,
  fill: (cell, row) => write(cell, quietly(of(row)), `cell number ${name} ${rateLook(of(row), tone)}`),
});
const byOthers = (of) => ({ ...number("Dropped by other limits", of, "", "others"), isOptional: true });

// Draws a bar with the demand as a part of the budget. `of` is null for a keyed limit. A block has no budget.
function bar(cell, of, isOver, isBlock) {
  let mark = cell.firstChild;
  if (!mark) {
    cell.append(element("span", "bar"), element("span", "percent"));
    mark = cell.firstChild;
    mark.append(element("i"));
  }
  mark.firstChild.style.width = `${Math.min(100, of * 100).toFixed(1)}%`;
  mark.hidden = isBlock || of === null;
  const percent = isBlock || of === 0 ? "–" : of === null ? "per key" : of > 9.995 ? "> 999 %" : `${Math.round(of * 100)} %`;
  write(cell.lastChild, percent);
  cell.classList.toggle("over", isOver);
}

function named(cell, title, more) {
  if (!cell.firstChild) cell.append(element("b"), element("small"));
  write(cell.firstChild, title);
  write(cell.lastChild, more);
}

// --- Limits ---

function limitState({ fixed, moving }) {
  const [, , , mode] = fixed;
  const [, , dropped, isKept, onFloor, failingOpen, pending] = moving;
  if (!isKept) return ["promise broken", "bad"];
  if (failingOpen > 0) return [`${failingOpen} failing open`, "bad"];
  if (mode === "shadow") return ["shadow", "quiet"];
  if (pending > 0) return [`${pending} pending`, "warn"];
  if (dropped > 0) return ["dropping", "warn"];
  if (onFloor > 0) return [`${onFloor} on floor`, "quiet"];
  return ["", "quiet"];
}

// The worst first: broken guarantees, then drops, then the highest demand.
function pressure({ fixed, moving }) {
  const use = part(moving[0], fixed[6] ? 0 : fixed[4]);
  return (moving[3] ? 0 : 1e6) + (moving[2] > 0 ? 1e3 : 0) + Math.min(use, 999);
}

const limitColumns = [
  { title: "Limit", className: "name", order: ({ fixed }) => fixed[0],
    fill: (cell, { fixed }) => named(cell, fixed[0],
      [UNITS[fixed[1]], fixed[2], fixed[3] === "shadow" ? "shadow" : "", fixed[6] ? `for each ${fixed[6]}` : ""].filter(Boolean).join(" · ")) },
  { title: "Last minute", className: "spark",
    fill: (cell, row) => sparkline(cell, row.points, row.length, row.fixed[6] ? 0 : row.fixed[4]) },
  number("Offered", ({ moving }) => moving[0]),
  number("Admitted", ({ moving }) => moving[1]),
  number("Dropped", ({ moving }) => moving[2], "warn"),
  byOthers(({ moving }) => moving[7]),
  { title: "Budget", className: "number budget", order: ({ fixed }) => fixed[4],
    fill: (cell, { fixed }) => write(cell, fixed[7] ? "block" : fixed[6] ? `${short(fixed[4])}/key` : short(fixed[4]),
      `cell number budget ${fixed[6] || fixed[7] ? "" : "rate"}`) },
  { title: "Pressure", className: "use", order: pressure,
    fill: (cell, row) => bar(cell, row.fixed[6] ? null : part(row.moving[0], row.fixed[4]), row.moving[2] > 0, row.fixed[7]) },
  { title: "State", className: "state",
    fill: (cell, row) => { const [text, look] = limitState(row); write(cell, text, `cell state ${look}`); } },
];

// Fills the part of a sparkline from before the page was opened.
function backfill(row, { times, subjects }, now) {
  const offered = subjects[`packets/${row.fixed[0]}`]?.decisions.offered;
  for (; row.length < POINTS && now - row.length >= times[0]; row.length += 1) {
    row.points[POINTS - 1 - row.length] = offered?.at(times.findIndex((end) => end >= now - row.length)) ?? 0;
  }
}

function limits(_, state) {
  const known = new Map();
  let before = null;
  fetchHistory("packets/*").then((found) => { before = found; });
  return {
    columns: explained(limitColumns),
    low: 7,
    none: "No packet limits are in force. Request limits are under Requests.",
    key: ({ fixed }) => fixed[0],
    open: ({ fixed }) => `/limits/${encodeURIComponent(fixed[0])}`,
    update() {
      const { fixed, moving } = state.tables.limits;
      const rows = fixed.map((part, index) => {
        const row = known.get(part[0]) ?? { points: new Float32Array(POINTS), length: 0 };
        row.fixed = part;
        row.moving = moving[index];
        row.points.copyWithin(0, 1);
        row.points[POINTS - 1] = row.moving[0];
        row.length = Math.min(POINTS, row.length + 1);
        if (before?.times) backfill(row, before, state.at);
        return row;
      });
      before = null;
      if (known.size !== rows.length || rows.some((row) => known.get(row.fixed[0]) !== row)) {
        known.clear();
        for (const row of rows) known.set(row.fixed[0], row);
      }
      this.list.update(rows);
      write(at("count"), many(rows.length, "limit", "limits"));
    },
  };
}

// --- Nodes ---

const nodeState = ({ moving: [isLive, isLeader, onFloor] }) =>
  !isLive ? ["gone", "bad"] : onFloor ? ["on its floor", "warn"] : isLeader ? ["leads", "accent"] : ["live", "good"];
const RANKS = { bad: 3, warn: 2, accent: 1, good: 0 };

const nodeColumns = [
  { title: "Node", className: "name", order: ({ fixed }) => fixed[0],
    fill: (cell, { fixed }) => named(cell, fixed[0], fixed[1]) },
  { title: "State", className: "state", order: (row) => RANKS[nodeState(row)[1]],
    fill: (cell, row) => { const [text, look] = nodeState(row); write(cell, text, `cell state ${look}`); } },
  { title: "Last report", className: "number report", order: ({ moving }) => moving[4] ?? Infinity,
    fill: (cell, { moving }) => write(cell, moving[4] === null ? "never" : moving[4] < 1 ? "< 1 s" : `${span(moving[4])}`) },
  { title: "Packet limits file", className: "number revision", order: ({ moving }) => moving[3],
    fill: (cell, { moving }) => write(cell, moving[3] ? `revision ${moving[3]}` : "–") },
];

const rowsOf = ({ fixed, moving }) => fixed.map((part, index) => ({ fixed: part, moving: moving[index] }));

function nodes(_, state) {
  return {
    columns: explained(nodeColumns),
    // Members that are not running come first.
    low: 1,
    none: "This is a standalone node: there is no fleet.",
    key: ({ fixed }) => fixed[0],
    open: ({ fixed }) => `/nodes/${encodeURIComponent(fixed[0])}`,
    update() {
      const rows = rowsOf(state.tables.nodes);
      this.list.update(rows);
      write(at("count"), many(rows.length, "node", "nodes"));
    },
  };
}

// --- Shares: of one limit on all nodes, or of all limits on one node ---

function lease({ moving: [, , , , left, onFloor, isLive] }) {
  if (onFloor) return ["on its floor", "warn"];
  if (left === null) return ["no end", "quiet"];
  return [`${left.toFixed(1)} s`, isLive ? "" : "warn"];
}

const shareColumns = (first) => explained([
  first,
  { title: "Share", className: "number share", order: ({ moving }) => moving[0],
    fill: (cell, { fixed, moving }) => write(cell, fixed[6] ? "block" : fixed[5] ? `${short(moving[0])}/key` : quietly(moving[0]),
      `cell number share ${fixed[5] || fixed[6] ? "" : rateLook(moving[0])}`) },
  number("Floor", ({ fixed }) => fixed[4]),
  number("Offered", ({ moving }) => moving[1]),
  number("Admitted", ({ moving }) => moving[2]),
  number("Dropped", ({ moving }) => moving[3], "warn"),
  byOthers(({ moving }) => moving[8]),
  { title: "Pressure", className: "use", order: ({ moving }) => part(moving[1], moving[0]),
    fill: (cell, row) => bar(cell, row.fixed[5] ? null : part(row.moving[1], row.moving[0]), row.moving[3] > 0, row.fixed[6]) },
  { title: "Lease left", className: "state number", order: ({ moving }) => moving[4] ?? Infinity,
    fill: (cell, row) => { const [text, look] = lease(row); write(cell, text, `cell state number ${look}`); } },
]);

function facts(fixed) {
  return [fixed[2], fixed[3] === "shadow" ? "shadow: it drops nothing" : "", fixed[6] ? `for each ${fixed[6]}` : ""]
    .filter(Boolean).join(" · ");
}

// Continues the history of a limit with the points of the stream, which are finer.
function continued(times, lines, marks, state) {
  const earlier = times.filter((time) => time < (state.past[0]?.[0] ?? Infinity));
  const line = (name, live) => [...earlier.map((_, index) => lines[name]?.[index] ?? 0), ...state.past.map(live)];
  const all = [...earlier, ...state.past.map(([time]) => time)];
  const fixed = state.tables.limits?.fixed[0];
  // The budget of an earlier revision may have been another.
  const [changed] = marks.findLast(([, text]) => text.startsWith("packet limits file")) ?? [0];
  return [all, {
    offered: line("offered", (point) => point[1]),
    admitted: line("admitted", (point) => point[2]),
    dropped: line("dropped", (point) => point[3]),
    // The stream's rates have four digits.
    dropped_elsewhere: line("dropped_elsewhere", ([, offered, admitted, dropped]) =>
      (admitted + dropped < 0.998 * offered ? offered - admitted - dropped : 0)),
    budget: all.map((time) => (fixed && !fixed[6] && !fixed[7] && time >= changed ? fixed[4] : null)),
  }];
}

// Returns the rows of networks and sources, ordered by the lower bound of their rates.
function heaviest({ networks, sources }) {
  const row = (mark) => ([, prefix, offered, dropped, , least]) => ({ least, cells: [prefix + mark, short(offered), quietly(dropped)] });
  const rows = [...networks.map(row(" (network)")), ...sources.map(row(""))];
  return rows.sort((one, other) => other.least - one.least).map(({ cells }) => cells);
}

function limit(name, state) {
  const fleet = new History(document.querySelector(".history"), (times, lines, marks) => continued(times, lines, marks, state));
  const host = new Chart(at("host-chart"), [{ label: "offered", colour: "offered", fill: "offered-fill", stepped: true }],
    { isClock: false });
  const look = () => past(name, host);
  let hasOthers = false;
  look();
  setInterval(look, 10_000);
  return {
    columns: shareColumns({ title: "Node", className: "name", order: ({ fixed }) => fixed[0],
      fill: (cell, { fixed, moving }) => named(cell, fixed[0], !moving[6] ? "gone" : moving[7] ? "leads" : "") }),
    low: 3,
    none: "No node has a share of this limit.",
    key: ({ fixed }) => fixed[0],
    open: ({ fixed }) => `/nodes/${encodeURIComponent(fixed[0])}`,
    update(_, isChange) {
      const [row] = rowsOf(state.tables.limits);
      document.body.classList.toggle("nothing", !row);
      if (!row) {
        write(at("facts"), "no limit of this name is in force", "bad");
        return;
      }
      const [offered, admitted, dropped, isKept] = row.moving;
      write(at("facts"), facts(row.fixed), "quiet");
      if (isChange) {
        state.past.push([state.at, offered, admitted, dropped]);
        if (state.past.length > 600) state.past.shift();
      }
      fleet.draw();
      const unit = UNITS[row.fixed[1]];
      write(at("fleet-unit"), unit);
      write(at("host-unit"), `${unit} offered`);
      const rate = (number, tone = "") => (number > 0 ? [amount(number, row.fixed[1]), tone] : [["–", ""], "zero"]);
      hasOthers ||= row.moving[7] > 0;
      numbers([
        [row.fixed[6] ? "Budget of each key" : "Budget", ...row.fixed[7] ? [["block", ""], ""] : rate(row.fixed[4])],
        ["Offered", ...rate(offered)],
        ["Admitted", ...rate(admitted)],
        ["Dropped", ...rate(dropped, "warn")],
        ...hasOthers ? [["Dropped by other limits", ...rate(row.moving[7])]] : [],
        ["Promise", [isKept ? "kept" : "broken", ""], isKept ? "good" : "bad"],
      ]);
      const rows = rowsOf(state.tables.shares);
      this.list.update(rows);
      write(at("count"), many(rows.length, "node", "nodes"));
      write(at("seen-by"), `as ${state.head.node} sees them`);
      table(at("sources"), ["Source", `Offered`, `Dropped`], heaviest(state.head), "No sources in the last seconds.");
    },
  };
}

function numbers(facts) {
  const place = at("numbers");
  while (place.children.length < facts.length) {
    const one = element("div");
    const value = element("b");
    value.append(element("span"), element("i"));
    one.append(element("small"), value);
    place.append(one);
  }
  facts.forEach(([title, [value, unit], look], index) => {
    const [label, text] = place.children[index].children;
    write(label, title);
    write(text.firstChild, value, look);
    write(text.lastChild, unit);
  });
}

// The classes of the columns that are no plain rates.
const CELL_LOOKS = { Dropped: "rate warn", "Dropped packets": "warn" };

function table(place, titles, rows, nothing) {
  const cells = (tag, texts) => {
    const row = element("tr");
    texts.forEach((text, index) => {
      const look = tag === "th" ? "" : text === "–" ? "zero" : CELL_LOOKS[titles[index]] ?? "rate";
      row.append(element(tag, index ? `number ${look}` : "", text));
    });
    return row;
  };
  if (!rows.length) return place.replaceChildren(cells("td", [nothing]));
  // The titles stay, so that their tooltips outlast an update.
  if (!place.querySelector("th")) place.replaceChildren(cells("th", titles));
  for (const title of place.firstChild.children) title.title ||= HELP[title.textContent];
  while (place.children.length > 1) place.lastChild.remove();
  place.append(...rows.map((row) => cells("td", row)));
}

const REASONS = {
  over_limit: "over the limit", closed: "closed", contended: "contended",
  refused_elsewhere: "by other limits", would_drop: "would be dropped",
};

// The last minutes on the host that serves this page.
async function past(name, chart) {
  const answer = await fetch(`/past/${encodeURIComponent(name)}`).catch(() => null);
  const notice = at("host-notice");
  if (!answer?.ok) {
    notice.hidden = false;
    write(notice, "No traffic on this host yet.");
    return table(at("minutes"), [], [], "No traffic on this host yet.");
  }
  const { spans, minutes } = await answer.json();
  notice.hidden = true;
  const whole = spans.reduce((sum, [seconds]) => sum + seconds, 0);
  const [times, rates] = [[-whole], [spans[0]?.[1] ?? 0]];
  let time = -whole;
  for (const [seconds, offered] of spans) {
    // Each step begins where the previous one ended.
    rates[rates.length - 1] = offered;
    time += seconds;
    times.push(time);
    rates.push(offered);
  }
  const first = times.findIndex((time) => time >= -600);
  chart.update([times.slice(Math.max(0, first - 1)), rates.slice(Math.max(0, first - 1))]);
  table(at("minutes"), ["Minute", "Share", "Offered", "Admitted", "Dropped packets"], minutes.map((minute) => [
    minute.ago === 0 ? "this" : `−${minute.ago}`,
    minute.least === minute.most ? quietly(minute.most) : `${short(minute.least)}–${short(minute.most)}`,
    quietly(minute.offered),
    quietly(minute.admitted),
    minute.dropped.map(([reason, packets]) => `${short(packets)} ${REASONS[reason] ?? reason}`).join(", ") || "–",
  ]), "No traffic on this host yet.");
}

function node(name, state) {
  return {
    columns: shareColumns({ title: "Limit", className: "name", order: ({ fixed }) => fixed[1],
      fill: (cell, { fixed }) => named(cell, fixed[1], [UNITS[fixed[2]], fixed[5] ? `for each ${fixed[5]}` : ""].filter(Boolean).join(" · ")) }),
    low: 7,
    none: "This node has no shares.",
    key: ({ fixed }) => fixed[1],
    open: ({ fixed }) => `/limits/${encodeURIComponent(fixed[1])}`,
    update() {
      const rows = rowsOf(state.tables.shares);
      this.list.update(rows);
      write(at("count"), many(rows.length, "limit", "limits"));
      const first = rows[0]?.moving;
      const floors = rows.filter(({ moving }) => moving[5]).length;
      write(at("facts"), !first ? "nothing is known of it here" : !first[6] ? "gone"
        : [first[7] ? "leads" : "live", floors ? `on ${floors} floors` : ""].filter(Boolean).join(" · "),
        first && first[6] ? "quiet" : "bad");
    },
  };
}

export const views = { limits, nodes, limit, node };
