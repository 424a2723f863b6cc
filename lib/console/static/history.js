// The charts of the last hour, with the changes of policy and leader.

import { Chart, clock } from "./charts.js";
import { element, many, short, write } from "./text.js";

const STEP_MS = 10_000;
// The time after the end of a step at which the server has it.
const SETTLED_MS = 2300;
// Maximum number of changes that are named below the charts. All are marked in them.
const NAMED_MARKS = 6;

const DASHED = [5, 3];
const DOTTED = [2, 2];

// The looks of lines, in the order of a legend. Amber is traffic that a limit turns away, and red is a failure.
const LOOKS = new Map(Object.entries({
  "2xx": { colour: "admitted" }, "3xx": { colour: "blue" }, "4xx": { colour: "violet" }, "5xx": { colour: "bad" },
  failed: { colour: "bad", dash: DASHED }, offered: { colour: "offered", fill: "offered-fill" }, admitted: { colour: "admitted", width: 2 },
  refused: { colour: "warn" }, dropped: { colour: "warn" }, undecided: { colour: "bad", label: "refused without a count" },
  abandoned: { colour: "offered" },
  would_refuse: { colour: "warn", dash: DASHED, label: "would refuse" },
  refused_elsewhere: { colour: "blue", label: "refused by other limits" }, dropped_elsewhere: { colour: "blue", label: "by other limits" },
  budget: { colour: "budget", dash: DASHED, width: 1 }, errors: { colour: "bad" },
  p50: { colour: "admitted" }, p99: { colour: "violet" },
  over_limit: { colour: "warn" }, throttled: { colour: "warn", dash: DASHED },
  no_credential: { colour: "blue" }, wrong_credential: { colour: "blue", dash: DASHED },
  no_route: { colour: "violet" }, banned: { colour: "violet", dash: DASHED }, cancelled: { colour: "offered" },
  unreachable: { colour: "bad", dash: DASHED }, timeout: { colour: "bad" }, broken: { colour: "bad", dash: DOTTED },
  no_endpoint: { colour: "pink" }, no_connection: { colour: "pink", dash: DASHED }, unprocessed: { colour: "pink", dash: DOTTED },
}));
const COLOURS = ["warn", "blue", "violet", "offered", "budget"];

// Returns the look of a line. It depends only on the name, so it is the same on every page.
function look(name) {
  const hash = [...name].reduce((sum, letter) => sum + letter.charCodeAt(0), 0);
  return { label: name, ...LOOKS.get(name) ?? { colour: COLOURS[hash % COLOURS.length], dash: DOTTED } };
}

// Returns the history of a subject, or an object with `error`.
export async function fetchHistory(subject) {
  try {
    const path = subject.split("/").map(encodeURIComponent).join("/");
    return await (await fetch(`/history/${path}`, { signal: AbortSignal.timeout(STEP_MS) })).json();
  } catch {
    return { error: "no response" };
  }
}

// One chart with its legend, which has values only under the pointer, beside their time. The latest step would contradict
// the headline, which covers other seconds.
class Figure {
  constructor(figure) {
    this.group = figure.dataset.group;
    this.time = element("span", "quiet moment");
    this.legend = element("div", "lines");
    this.notice = element("p", "quiet blank");
    const place = element("div", "chart");
    figure.firstChild.append(this.time);
    figure.append(place, this.legend, this.notice);
    this.chart = new Chart(place, [], { isClock: true });
    this.chart.read = (index) => this.read(index);
  }

  show(times, lines, marks) {
    const names = [...new Set([...LOOKS.keys(), ...Object.keys(lines)])].filter((name) => lines[name]?.some((value) => value > 0));
    this.chart.marks = marks.map(([time]) => time);
    this.chart.update([times, ...names.map((name) => lines[name])], names.map(look));
    write(this.notice, names.length ? "" : times.length ? "None so far." : "The first point follows in a few seconds.");
    this.read(this.chart.plot.cursor.idx ?? null);
  }

  read(index) {
    const [times, ...lines] = this.chart.data;
    write(this.time, times[index] ? `at ${clock(times[index])}` : "");
    this.legend.replaceChildren(...this.chart.series.map(({ label, colour, dash }, line) => {
      const value = lines[line][index];
      const entry = element("span", "", `${label} `);
      entry.prepend(element("i", `probe ${colour} ${dash === DASHED ? "dashed" : dash ? "dotted" : ""}`));
      if (times[index]) entry.append(element("b", "", value ? short(value) : "–"));
      return entry;
    }));
  }
}

// The charts in `place`. `extend(times, lines, marks)` may return more data for them.
export class History {
  constructor(place, extend = (times, lines) => [times, lines]) {
    this.place = place;
    this.extend = extend;
    this.data = { times: [], subjects: {}, marks: [] };
    this.figures = [...place.querySelectorAll("figure[data-group]")].map((figure) => new Figure(figure));
    this.notes = element("p", "notes");
    place.append(this.notes);
    this.follow();
  }

  async follow() {
    if (!this.place.isConnected) return;
    if (!document.hidden || !this.data.times.length) {
      this.data = { ...this.data, error: "", ...await fetchHistory(this.place.dataset.subject) };
      this.draw();
    }
    setTimeout(() => this.follow(), STEP_MS - (Date.now() - SETTLED_MS) % STEP_MS);
  }

  draw() {
    const { times, subjects, marks, missing_hosts: missing, complete_since: complete, error } = this.data;
    const groups = subjects[this.place.dataset.subject] ?? {};
    for (const figure of this.figures) figure.show(...this.extend(times, groups[figure.group] ?? {}, marks), marks);
    const warning = error ? `The charts are not up to date: ${error}.`
      : missing ? `The history of ${many(missing, "host", "hosts")} is missing.`
      : complete ? `A node started at ${clock(complete)}, and has no history from before.` : "";
    this.notes.replaceChildren(
      ...marks.slice(-NAMED_MARKS).map(([time, text]) => element("span", "mark", `${clock(time)} ${text}`)),
      ...warning ? [element("span", "warn", warning)] : [],
    );
  }
}
