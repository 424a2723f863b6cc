// The titles and meanings of columns on a phone, which shows neither the head of a table nor tooltips.

import { element } from "./text.js";

// Returns a folded list with the tooltips of these heads.
export function meanings(heads) {
  const list = element("dl");
  for (const [title, help] of new Map(heads.map((head) => [head.textContent, head.title]))) {
    if (title) list.append(element("dt", "", title), element("dd", "", help));
  }
  const folded = element("details", "meanings");
  folded.append(element("summary", "", "What the numbers mean"), list);
  return folded;
}

// Gives each cell the title of its column, which a card shows above it, and each table its meanings.
export function labelTables(main) {
  for (const table of main.querySelectorAll("table")) {
    let titles = [];
    for (const { cells: [...cells] } of table.rows) {
      if (cells[0].tagName === "TH") titles = cells.map((cell) => cell.textContent);
      else cells.forEach((cell, index) => { if (index && titles[index] && cell.colSpan === 1) cell.dataset.label = titles[index]; });
    }
    table.after(meanings([...table.querySelectorAll("th:not(.metric)")]));
  }
}
