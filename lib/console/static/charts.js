// Sparklines in lists, and the charts that uPlot draws.

import { short } from "./text.js";

const SVG = "http://www.w3.org/2000/svg";
// Number of points in a sparkline.
export const POINTS = 60;
const [WIDTH, HEIGHT] = [POINTS - 1, 20];

// Draws the offered rate and the budget. The height is the larger of the two.
export function sparkline(cell, points, length, budget) {
  let svg = cell.firstChild;
  if (!svg) {
    svg = document.createElementNS(SVG, "svg");
    svg.setAttribute("viewBox", `0 0 ${WIDTH} ${HEIGHT}`);
    svg.setAttribute("preserveAspectRatio", "none");
    svg.setAttribute("aria-hidden", "true");
    for (const name of ["area", "line", "budget"]) {
      const path = document.createElementNS(SVG, "path");
      path.setAttribute("class", name);
      svg.append(path);
    }
    cell.append(svg);
  }
  let top = budget;
  for (let index = POINTS - length; index < POINTS; index += 1) top = Math.max(top, points[index]);
  const high = (value) => (HEIGHT - 1 - (HEIGHT - 2) * (top > 0 ? value / top : 0)).toFixed(1);
  let line = "";
  for (let index = POINTS - length; index < POINTS; index += 1) {
    line += `${line ? "L" : "M"}${index},${high(points[index])}`;
  }
  const [area, stroke, limit] = svg.children;
  stroke.setAttribute("d", line);
  area.setAttribute("d", line && `${line}L${WIDTH},${HEIGHT}L${POINTS - length},${HEIGHT}Z`);
  limit.setAttribute("d", budget > 0 ? `M0,${high(budget)}H${WIDTH}` : "");
}

const colour = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();

// Returns a colour of the page. A hidden element resolves `light-dark()`.
function resolved(name) {
  const probe = document.createElement("i");
  probe.className = `probe ${name}`;
  document.body.append(probe);
  const text = getComputedStyle(probe).color;
  probe.remove();
  return text || colour("--text");
}

// The shortest time on the axis of a clock, in seconds.
const SHORTEST_SPAN = 120;

export const clock = (seconds) => new Date(seconds * 1000).toLocaleTimeString("en-GB");

// Returns the indexes of the values without a neighbour, which no line would show.
const lonely = (values) => [...values.keys()].filter((at) => values[at] != null && values[at - 1] == null && values[at + 1] == null);

// `series`: { label, colour, fill, dash, stepped }
export class Chart {
  constructor(place, series, { isClock }) {
    this.place = place;
    this.series = series;
    this.isClock = isClock;
    // The times at which something has changed.
    this.marks = [];
    this.data = [[], ...series.map(() => [])];
    new ResizeObserver(() => this.resize()).observe(place);
    document.addEventListener("weir-theme", () => this.build());
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => this.build());
    this.build();
  }

  size() {
    return { width: Math.max(200, this.place.clientWidth), height: Math.max(120, this.place.clientHeight) };
  }

  resize() {
    this.plot?.setSize(this.size());
  }

  build() {
    this.plot?.destroy();
    const quiet = resolved("quiet");
    const line = resolved("grid");
    const font = "11px system-ui, sans-serif";
    const axis = { stroke: quiet, font, grid: { stroke: line, width: 1 }, ticks: { show: false } };
    const ago = (_, ticks) => ticks.map((tick) => (tick === 0 ? "now" : `−${Math.round(-tick / 60)} min`));
    const times = (_, ticks) => ticks.map((tick) => clock(tick).slice(0, 5));
    const span = () => {
      const last = this.data[0].at(-1) ?? Date.now() / 1000;
      return [Math.min(this.data[0][0] ?? last, last - SHORTEST_SPAN), last];
    };
    this.plot = new uPlot({
      ...this.size(),
      legend: { show: false },
      cursor: { x: true, y: false, points: { size: 6 }, drag: { x: false, y: false } },
      scales: {
        x: { time: false, ...this.isClock && { range: span } },
        y: { range: (_, __, most) => [0, most > 0 ? most * 1.08 : 1] },
      },
      axes: [
        { ...axis, values: this.isClock ? times : ago, space: 56, size: 28, grid: { show: false },
          incrs: [60, 120, 180, 300, 600, 900, 1800, 3600] },
        { ...axis, values: (_, ticks) => ticks.map(short), size: 46, space: 24 },
      ],
      series: [{}, ...this.series.map((one) => ({
        label: one.label,
        stroke: resolved(one.colour),
        fill: one.fill ? resolved(one.fill) : undefined,
        width: one.width ?? 1.5,
        dash: one.dash,
        points: { show: false, size: 4, fill: resolved(one.colour), filter: (plot, index) => lonely(plot.data[index]) },
        paths: one.stepped ? uPlot.paths.stepped({ align: 1 }) : undefined,
      }))],
      hooks: { setCursor: [(plot) => this.read?.(plot.cursor.idx ?? null)], draw: [(plot) => this.drawMarks(plot, quiet)] },
    }, this.data, this.place);
  }

  drawMarks(plot, colour) {
    const { ctx, bbox, scales } = plot;
    ctx.save();
    ctx.beginPath();
    for (const time of this.marks.filter((time) => time >= scales.x.min && time <= scales.x.max)) {
      const x = Math.round(plot.valToPos(time, "x", true)) + 0.5;
      ctx.moveTo(x, bbox.top);
      ctx.lineTo(x, bbox.top + bbox.height);
    }
    Object.assign(ctx, { strokeStyle: colour, lineWidth: 1 });
    ctx.setLineDash([3, 3]);
    ctx.stroke();
    ctx.restore();
  }

  update(data, series = this.series) {
    const isSame = JSON.stringify(series) === JSON.stringify(this.series);
    this.data = data;
    this.series = series;
    if (isSame) this.plot.setData(data);
    else this.build();
  }
}
