//! Plot of a recording: offered and admitted traffic, shares, leaders and faults.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, anyhow};
use plotters::{
    prelude::*,
    style::text_anchor::{HPos, Pos, VPos},
};
use weir_plot::canvas::{
    Axis, COLOURS, Chart, Drawn, FONT, GREY, INK, LEFT, Labels, Panel, chart, legend,
};

use super::flood::{self, FloodPlot};
use crate::{
    series::{Bin, Series},
    stage::{Recording, TimelineEvent},
};

/// Size in pixels.
pub(super) const SIZE: (u32, u32) = (1_200, 900);
pub(super) const ALARM: RGBColor = RGBColor(213, 94, 0);

/// Content and settings of a plot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plot<'a> {
    /// Title.
    pub title: &'a str,
    pub recording: &'a Recording,
    /// Budget of the fleet, in packets per second.
    pub rate: f64,
    /// Averaging interval of the counts.
    pub tick: Duration,
    /// A flood after the recording, which is drawn below it.
    pub flood: Option<&'a FloodPlot<'a>>,
}

/// Writes the plot to an SVG file.
pub(crate) fn draw(plot: &Plot<'_>, path: &Path) -> Result<()> {
    fs::write(path, svg(plot)?).with_context(|| path.display().to_string())
}

/// Returns the plot as SVG text.
pub(crate) fn svg(plot: &Plot<'_>) -> Result<String> {
    let mut text = String::new();
    Drawing::of(plot)?
        .draw(&mut text)
        .map_err(|error| anyhow!("cannot draw {}: {error}", plot.title))?;
    Ok(text)
}

/// Rates of one host, one value for each tick.
pub(super) struct Line {
    pub name: String,
    pub colour: RGBColor,
    offered: Vec<f64>,
    admitted: Vec<f64>,
    /// Time in seconds with the grant that the daemon reported.
    granted: Vec<(f64, f64)>,
}

pub(super) struct Drawing<'a> {
    pub plot: &'a Plot<'a>,
    pub begin: Bin,
    pub seconds: f64,
    times: Vec<f64>,
    pub lines: Vec<Line>,
}

impl<'a> Drawing<'a> {
    fn of(plot: &'a Plot<'a>) -> Result<Self> {
        let recording = plot.recording;
        let first = recording
            .events
            .first()
            .ok_or_else(|| anyhow!("the recording is empty"))?;
        let tick = u64::try_from(plot.tick.as_millis())?.max(1);
        let starts: Vec<Bin> = (first.bin..recording.end.saturating_sub(tick))
            .step_by(usize::try_from(tick)?)
            .collect();
        let rates = |series: &Series| {
            starts
                .iter()
                .map(|&bin| series.rate(bin..bin + tick))
                .collect::<Vec<_>>()
        };
        let lines = recording.hosts.iter().zip(COLOURS.iter().cycle());
        let granted = |host: usize| {
            let samples = recording.samples.get(host).into_iter().flatten();
            let within =
                samples.filter(|samples| (first.bin..recording.end).contains(&samples.bin));
            let points =
                within.map(|samples| ((samples.bin - first.bin) as f64 / 1e3, samples.granted));
            points.collect()
        };
        let middle = |bin: &Bin| (bin - first.bin) as f64 / 1e3 + tick as f64 / 2e3;
        Ok(Self {
            plot,
            begin: first.bin,
            seconds: (recording.end - first.bin) as f64 / 1e3,
            times: starts.iter().map(middle).collect(),
            lines: lines
                .enumerate()
                .map(|(number, (host, &colour))| Line {
                    name: host.name.clone(),
                    colour,
                    offered: rates(&host.offered),
                    admitted: rates(&host.admitted),
                    granted: granted(number),
                })
                .collect(),
        })
    }

    fn draw(&self, text: &mut String) -> Drawn {
        let strip = self.strip_height();
        let height = SIZE.1 + strip + self.plot.flood.map_or(0, |_| flood::HEIGHT);
        let root = SVGBackend::with_string(text, (SIZE.0, height)).into_drawing_area();
        root.fill(&WHITE)?;
        let (above, below) = root.split_vertically(SIZE.1 + strip);
        let (head, body) = above.split_vertically(76);
        let (body, strip) = body.split_vertically(SIZE.1 - 76);
        self.head(&head)?;
        let (upper, shares) = body.split_vertically(570);
        let (offered, admitted) = upper.split_vertically(270);
        let most = |pick: fn(&Line) -> &Vec<f64>| {
            let totals = (0..self.times.len())
                .map(|tick| self.lines.iter().map(|line| pick(line)[tick]).sum::<f64>());
            totals.fold(self.plot.rate, f64::max)
        };
        let top = most(|line| &line.offered);
        self.stacked(&offered, "offered, packets/s", top * 1.12, |line| {
            &line.offered
        })?;
        // Peaks of a single tick must not compress the rest.
        let top = most(|line| &line.admitted).min(self.plot.rate * 1.6);
        self.stacked(&admitted, "admitted, packets/s", top * 1.12, |line| {
            &line.admitted
        })?;
        self.shares(&shares)?;
        self.strip(&strip)?;
        if let Some(flood) = self.plot.flood {
            flood.draw(&below, self.plot.rate)?;
        }
        root.present()?;
        Ok(())
    }

    /// Draws title and legend.
    fn head(&self, area: &Panel<'_>) -> Drawn {
        let title = TextStyle::from((FONT, 24, FontStyle::Bold).into_font()).color(&INK);
        area.draw(&Text::new(
            self.plot.title.to_owned(),
            (LEFT as i32, 14),
            title,
        ))?;
        let lines = self.lines.iter();
        let mut x = legend(
            area,
            50,
            lines.map(|line| (line.colour, line.name.as_str())),
        )?;
        let label = TextStyle::from((FONT, 15).into_font()).color(&INK);
        for (colour, text) in [
            (INK, "the fleet's budget"),
            (ALARM, "start or end of a fault"),
        ] {
            area.draw(&PathElement::new(
                [(x, 57), (x + 22, 57)],
                colour.stroke_width(2),
            ))?;
            area.draw(&Text::new(text.to_owned(), (x + 28, 50), label.clone()))?;
            x += 190;
        }
        Ok(())
    }

    fn chart<'b>(
        &self,
        area: &Panel<'b>,
        caption: &str,
        top: f64,
        labels: Labels<'_>,
    ) -> Drawn<Chart<'b>> {
        let seconds = Axis {
            values: 0.0..self.seconds,
            labels: &|second| format!("{second:.0} s"),
            most: 16,
        };
        chart(area, caption, seconds, top, labels)
    }

    fn stacked(
        &self,
        area: &Panel<'_>,
        caption: &str,
        top: f64,
        pick: fn(&Line) -> &Vec<f64>,
    ) -> Drawn {
        let mut chart = self.chart(area, caption, top, &thousand)?;
        let mut base = vec![0.0; self.times.len()];
        for line in &self.lines {
            let upper: Vec<f64> = base
                .iter()
                .zip(pick(line))
                .map(|(base, rate)| (base + rate).min(top))
                .collect();
            let there = self.times.iter().copied().zip(upper.iter().copied());
            let back = self.times.iter().copied().zip(base.iter().copied()).rev();
            let outline: Vec<(f64, f64)> = there.chain(back).collect();
            chart.draw_series([Polygon::new(outline, line.colour.mix(0.82))])?;
            base = upper;
        }
        self.moves(&mut chart, top)?;
        draw_budget(&mut chart, self.seconds, self.plot.rate)?;
        self.faults(&mut chart, top)
    }

    fn shares(&self, area: &Panel<'_>) -> Drawn {
        let percent = |share: &f64| format!("{share:.0} %");
        let top = 112.0;
        let mut chart = self.chart(
            area,
            "share of the budget (dots: what the daemon was granted)",
            top,
            &percent,
        )?;
        for line in &self.lines {
            let shares = line
                .admitted
                .iter()
                .map(|rate| (100.0 * rate / self.plot.rate).min(top));
            let points: Vec<(f64, f64)> = self.times.iter().copied().zip(shares).collect();
            chart.draw_series(LineSeries::new(points, line.colour.stroke_width(2)))?;
            let granted = line.granted.iter();
            let granted = granted.map(|(x, rate)| (*x, (100.0 * rate / self.plot.rate).min(top)));
            let dots = granted.map(|at| Circle::new(at, 2, line.colour.mix(0.5).filled()));
            chart.draw_series(dots)?;
        }
        draw_budget(&mut chart, self.seconds, 100.0)?;
        self.faults(&mut chart, top)
    }

    /// Marks each change of the traffic with its label.
    fn moves(&self, chart: &mut Chart<'_>, top: f64) -> Drawn {
        let style = TextStyle::from((FONT, 12).into_font())
            .color(&GREY)
            .pos(Pos::new(HPos::Left, VPos::Top));
        for event in &self.plot.recording.events {
            if let TimelineEvent::Shaped { label, .. } = &event.what {
                let x = self.second(event.bin);
                let ends = vec![(x, 0.0), (x, top)];
                chart.draw_series([PathElement::new(ends, WHITE.stroke_width(1))])?;
                let text = Text::new(label.clone(), (x, top), style.clone());
                chart.draw_series([text])?;
            }
        }
        Ok(())
    }

    /// Marks the leader's death and its restart.
    fn faults(&self, chart: &mut Chart<'_>, top: f64) -> Drawn {
        let bins = |event: &crate::stage::Event| match event.what {
            TimelineEvent::Shaped { .. } => None,
            TimelineEvent::Began { .. } | TimelineEvent::Ended { .. } => Some(event.bin),
        };
        for bin in self.plot.recording.events.iter().filter_map(bins) {
            let x = self.second(bin);
            chart.draw_series([PathElement::new(
                vec![(x, 0.0), (x, top)],
                ALARM.stroke_width(2),
            )])?;
        }
        Ok(())
    }

    fn second(&self, bin: Bin) -> f64 {
        (bin - self.begin) as f64 / 1e3
    }
}

/// Draws the budget's line across a chart that ends at `seconds`.
pub(super) fn draw_budget(chart: &mut Chart<'_>, seconds: f64, at: f64) -> Drawn {
    let ends = vec![(0.0, at), (seconds, at)];
    chart.draw_series([PathElement::new(ends, INK.stroke_width(2))])?;
    let style = TextStyle::from((FONT, 13, FontStyle::Bold).into_font())
        .color(&INK)
        .pos(Pos::new(HPos::Left, VPos::Center));
    chart.draw_series([Text::new("  budget", (seconds, at), style)])?;
    Ok(())
}

/// Formats a rate in thousands.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature of labels")]
pub(super) fn thousand(rate: &f64) -> String {
    format!("{:.0} k", rate / 1e3)
}
