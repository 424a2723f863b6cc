//! The chart of an effect over time: its interval as a band, and the lines that it is judged by.

use maud::{Markup, html};

use weir_experiment::{
    report::{Effect, Row},
    text::span,
};

/// The edges of the plot within the picture.
const LEFT: f64 = 52.0;
const RIGHT: f64 = 552.0;
const TOP: f64 = 8.0;
const BOTTOM: f64 = 160.0;
/// The least distance between two labels of the vertical axis.
const LABEL_HEIGHT: f64 = 12.0;

/// Returns the chart, with a dashed line of the class `kind` at each of `marks`; nothing for one point.
pub(super) fn chart(row: &Row, marks: &[f64], kind: &str) -> Option<Markup> {
    let title = format!("Effect on {} over time", row.metric);
    let history = &row.history[..];
    let [first, .., last] = history else {
        return None;
    };
    // The first intervals are far wider than the later ones, so they are cut off.
    let later = history[history.len() / 4..].iter();
    let ends = later.flat_map(|point| [point.effect.low, point.effect.high]);
    let shown = ends.chain(marks.iter().copied());
    let (low, high) = shown.fold((0.0, 0.0), |(low, high), end| (end.min(low), end.max(high)));
    let room = (high - low) * 0.08;
    let (low, high) = (low - room, high + room);
    let seconds = (last.at_s.saturating_sub(first.at_s)).max(1) as f64;
    let x = |at_s: u64| LEFT + (RIGHT - LEFT) * at_s.saturating_sub(first.at_s) as f64 / seconds;
    let y = |value: f64| BOTTOM - (BOTTOM - TOP) * ((value - low) / (high - low)).clamp(0.0, 1.0);
    let points = |of: fn(Effect) -> f64| {
        (history.iter())
            .map(move |point| format!("{:.1},{:.1} ", x(point.at_s), y(of(point.effect))))
    };
    let band: String = points(|effect| effect.high)
        .chain(points(|effect| effect.low).rev())
        .collect();
    let mut labels: Vec<f64> = Vec::new();
    for &value in [0.0].iter().chain(marks).chain(&[low, high]) {
        if labels
            .iter()
            .all(|&other| (y(other) - y(value)).abs() >= LABEL_HEIGHT)
        {
            labels.push(value);
        }
    }
    let level = |value| format!("M{LEFT},{:.1}H{RIGHT}", y(value));
    Some(html! {
        svg.effect viewBox="0 0 560 182" role="img" aria-label=(title) {
            polygon.band points=(band) {}
            path.zero d=(level(0.0)) {}
            @for &mark in marks { path class=(kind) d=(level(mark)) {} }
            polyline.line points=(points(|effect| effect.value).collect::<String>()) {}
            @for value in labels {
                text x=(LEFT - 6.0) y=(format!("{:.1}", y(value) + 4.0)) text-anchor="end" {
                    (row.signed(value))
                }
            }
            @for (point, anchor) in [(first, "start"), (last, "end")] {
                text x=(x(point.at_s)) y="177" text-anchor=(anchor) { (span(point.at_s)) }
            }
        }
    })
}
