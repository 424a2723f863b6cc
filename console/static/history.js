// The charts of the last hour, with the changes of policy and leader.

import { Chart, clock } from "./charts.js";
import { element, many, short, write } from "./text.js";

const STEP_MS = 10_000;
// The time after the end of a step at which the server has it.
const SETTLED_MS = 2300;
// Maximum number of changes that are named below the charts. All are marked in them.
const NAMED_MARKS = 6;

// The lines that always have the same look, in the order of a legend.
const LOOKS = new Map(Object.entries({
  "2xx": { colour: "admitted" }, "3xx": { colour: "blue" }, "4xx": { colour: "violet" }, "5xx": { colour: "bad" },
  failed: { colour: "pink" }, offered: { colour: "offered", fill: "offered-fill" }, admitted: { colour: "admitted", width: 2 },
  refused: { colour: "warn" }, over_limit: { colour: "warn" }, dropped: { colour: "warn" }, undecided: { colour: "bad" },
  abandoned: { colour: "offered" }, unknown: { colour: "quiet" }, would_refuse: { colour: "violet", label: "would refuse" },
  refused_elsewhere: { colour: "blue", label: "by others" }, dropped_elsewhere: { colour: "blue", label: "by others" },
  budget: { colour: "budget", dash: [4, 4], width: 1 }, errors: { colour: "bad" },
  p50: { colour: "admitted" }, p99: { colour: "violet" },
}));
const COLOURS = ["blue", "violet", "pink", "bad", "offered", "admitted"];

// Returns the history of a subject, or an object with `error`.
export async function fetchHistory(subject) {
  try {
    const path = subject.split("/").map(encodeURIComponent).join("/");
    return await (await fetch(`/history/${path}`, { signal: AbortSignal.timeout(STEP_MS) })).json();
  } catch {
    return { error: "no response" };
  }
}

// One chart with its legend, which shows the values under the pointer, or else the latest ones.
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
    const series = names.map((name, index) => ({ label: name, colour: COLOURS[index % COLOURS.length], ...LOOKS.get(name) }));
    this.chart.marks = marks.map(([time]) => time);
    this.chart.update([times, ...names.map((name) => lines[name])], series);
    write(this.notice, names.length ? "" : times.length ? "None so far." : "The first point follows in a few seconds.");
    this.read(null);
  }

  read(index) {
    const [times, ...lines] = this.chart.data;
    write(this.time, index === null || !times.length ? "" : clock(times[index]));
    this.legend.replaceChildren(...this.chart.series.map(({ label, colour }, line) => {
      const value = lines[line].at(index ?? -1) ?? null;
      const entry = element("span", "", `${label} `);
      entry.prepend(element("i", `probe ${colour}`));
      entry.append(element("b", "", value === null ? "–" : short(value)));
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
