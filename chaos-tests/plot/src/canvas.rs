//! Colours, charts and legends of all plots.

use std::ops::Range;

use plotters::{
    coord::{Shift, types::RangedCoordf64},
    prelude::*,
};

/// Okabe and Ito's colours, which colour-blind readers can distinguish.
pub const COLOURS: [RGBColor; 6] = [
    RGBColor(0, 114, 178),
    RGBColor(230, 159, 0),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
    RGBColor(86, 180, 233),
    RGBColor(240, 228, 66),
];
/// Colour of captions and legends.
pub const INK: RGBColor = RGBColor(40, 44, 52);
/// Colour of axes and their labels.
pub const GREY: RGBColor = RGBColor(110, 118, 129);
const FAINT: RGBColor = RGBColor(225, 228, 232);
/// Font of all text.
pub const FONT: &str = "sans-serif";
/// Left margin of a chart, in pixels.
pub const LEFT: u32 = 64;
/// Right margin of a chart, in pixels.
pub const RIGHT: u32 = 96;

/// A rectangular part of a picture.
pub type Panel<'a> = DrawingArea<SVGBackend<'a>, Shift>;
/// A grid with two linear axes.
pub type Chart<'a> = ChartContext<'a, SVGBackend<'a>, Cartesian2d<RangedCoordf64, RangedCoordf64>>;
/// The result of drawing.
pub type Drawn<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Format of an axis' labels.
pub type Labels<'a> = &'a dyn Fn(&f64) -> String;

/// Horizontal axis of a chart.
pub struct Axis<'a> {
    /// Range from the left edge to the right one.
    pub values: Range<f64>,
    /// Format of the labels.
    pub labels: Labels<'a>,
    /// Maximum number of labels.
    pub most: usize,
}

/// Draws a grid with a caption. Vertical values begin at zero.
pub fn chart<'a>(
    area: &Panel<'a>,
    caption: &str,
    x: Axis<'_>,
    top: f64,
    y_labels: Labels<'_>,
) -> Drawn<Chart<'a>> {
    let mut chart = ChartBuilder::on(area)
        .margin_top(26)
        .margin_right(RIGHT)
        .x_label_area_size(26)
        .y_label_area_size(LEFT)
        .build_cartesian_2d(x.values, 0.0..top)?;
    chart
        .configure_mesh()
        .disable_x_mesh()
        .light_line_style(TRANSPARENT)
        .bold_line_style(FAINT)
        .axis_style(GREY)
        .label_style((FONT, 13).into_font().color(&GREY))
        .x_labels(x.most)
        .y_labels(5)
        .x_label_formatter(x.labels)
        .y_label_formatter(y_labels)
        .draw()?;
    let style = TextStyle::from((FONT, 15, FontStyle::Bold).into_font()).color(&INK);
    area.draw(&Text::new(caption.to_owned(), (LEFT as i32, 4), style))?;
    Ok(chart)
}

/// Draws a line of coloured marks with names, at this height. Returns the end of the line.
pub fn legend<'n>(
    area: &Panel<'_>,
    top: i32,
    entries: impl IntoIterator<Item = (RGBColor, &'n str)>,
) -> Drawn<i32> {
    let label = TextStyle::from((FONT, 15).into_font()).color(&INK);
    let mut x = LEFT as i32;
    for (colour, name) in entries {
        let mark = [(x, top), (x + 14, top + 14)];
        area.draw(&Rectangle::new(mark, colour.filled()))?;
        area.draw(&Text::new(name.to_owned(), (x + 20, top), label.clone()))?;
        x += 100;
    }
    Ok(x)
}
