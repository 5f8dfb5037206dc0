//! Prints the surface benchmark's tables, and judges its targets.

use std::collections::BTreeMap;

use super::site::Axis;
use super::{console, proxy, shapes};

/// An axis and a size. The proxy's rows have none.
pub(super) type Place = Option<(Axis, usize)>;

/// What a target limits, at the largest size of its axis.
#[derive(Debug, Clone, Copy)]
enum Measure {
    Value,
    /// The ratio to the smallest size.
    Growth,
    /// The ratio to Redis Sentinel or HAProxy.
    Ratio,
}

const TARGETS: [(&str, Option<Axis>, Measure, f64); 23] = [
    (shapes::KILL, Some(Axis::Replicas), Measure::Ratio, 1.0),
    (shapes::WHY, Some(Axis::Replicas), Measure::Value, 1_000.0),
    (shapes::CRASH, Some(Axis::Replicas), Measure::Value, 1_500.0),
    (shapes::ALL_DIE, Some(Axis::Masters), Measure::Growth, 120.0),
    (shapes::FALSE_EVENTS, Some(Axis::Masters), Measure::Value, 0.0),
    ("GET /readyz", Some(Axis::Masters), Measure::Growth, 1.5),
    ("SENTINEL SENTINELS", Some(Axis::Masters), Measure::Growth, 1.5),
    (
        "GET /v1/masters/{name}",
        Some(Axis::Masters),
        Measure::Growth,
        1.5,
    ),
    ("sentinelctl check", Some(Axis::Masters), Measure::Value, 3_000.0),
    (
        "sentinelctl topology",
        Some(Axis::Masters),
        Measure::Value,
        1_000.0,
    ),
    (
        "a round of the console",
        Some(Axis::Masters),
        Measure::Value,
        500.0,
    ),
    (console::USABLE, Some(Axis::Masters), Measure::Value, 2_000.0),
    (console::FREEZE, Some(Axis::Masters), Measure::Value, 200.0),
    (shapes::BEHIND_SCRAPE, Some(Axis::Masters), Measure::Value, 20.0),
    ("SENTINEL MASTERS", Some(Axis::Masters), Measure::Ratio, 1.0),
    ("INFO", Some(Axis::Masters), Measure::Ratio, 1.0),
    (proxy::RECONNECTING, None, Measure::Ratio, 1.11),
    (proxy::PIPELINES, None, Measure::Ratio, 1.18),
    (proxy::PIPELINES_CPU, None, Measure::Ratio, 1.5),
    (proxy::QUIET_SYNC, None, Measure::Value, 2.0),
    (shapes::DISK, Some(Axis::Masters), Measure::Value, 550.0),
    (shapes::CONNECTION, Some(Axis::Subscribers), Measure::Ratio, 1.0),
    (shapes::DOCS, Some(Axis::Clients), Measure::Ratio, 1.0),
];

/// Every measurement so far.
#[derive(Debug, Default)]
pub struct Report {
    /// In the order of measuring. Each place has our figure and the control's, or NaN.
    rows: Vec<(String, BTreeMap<Place, [f64; 2]>)>,
    failures: Vec<String>,
}

impl Report {
    pub(super) fn add(&mut self, row: &str, place: Place, is_ours: bool, value: f64) {
        let index = self
            .rows
            .iter()
            .position(|(name, _)| name == row)
            .unwrap_or_else(|| {
                self.rows.push((row.to_owned(), BTreeMap::new()));
                self.rows.len() - 1
            });
        self.rows[index].1.entry(place).or_insert([f64::NAN; 2])[usize::from(!is_ours)] = value;
    }

    /// The rows that were measured at another size of the axis, but not at this place, miss their targets.
    pub(super) fn fail(&mut self, place: Place, what: String) {
        let axis = |place: &Place| place.map(|(axis, _)| axis);
        for (_, places) in &mut self.rows {
            if places.keys().any(|other| axis(other) == axis(&place)) {
                places.entry(place).or_insert([f64::NAN; 2]);
            }
        }
        eprintln!("FAILED: {what}");
        self.failures.push(what);
    }

    /// The figures of each row along one axis, by size.
    fn along(&self, axis: Option<Axis>) -> impl Iterator<Item = (&str, Vec<(usize, [f64; 2])>)> {
        self.rows.iter().filter_map(move |(name, places)| {
            let own = places
                .iter()
                .filter(|(place, _)| place.map(|(axis, _)| axis) == axis);
            let own = Vec::from_iter(own.map(|(place, both)| (place.map_or(0, |(_, size)| size), *both)));
            (!own.is_empty()).then_some((name.as_str(), own))
        })
    }

    /// Prints one table for each axis, and one of the targets. Returns whether nothing failed, and every target was met.
    #[must_use]
    pub fn print(&self) -> bool {
        let axes = <Axis as clap::ValueEnum>::value_variants()
            .iter()
            .copied()
            .map(Some);
        for axis in axes.chain([None]) {
            let mut rows = self.along(axis).peekable();
            let Some((_, first)) = rows.peek() else { continue };
            let sizes = Vec::from_iter(first.iter().map(|(size, _)| size));
            let title = axis.map_or("Proxy".to_owned(), |axis| format!("{axis:?} {sizes:?}"));
            println!("\n| {title} | Milliseconds (ratio to the control) | Growth |\n|---|---|---|");
            for (name, figures) in rows {
                let cells = figures.iter().map(|(_, [ours, control])| match ours / control {
                    ratio if ratio.is_finite() => format!("{ours:.3} ({ratio:.2})"),
                    _ => format!("{ours:.3}"),
                });
                let growth = Measure::Growth.of(&figures);
                println!("| {name} | {} | {growth:.1} |", Vec::from_iter(cells).join(", "));
            }
        }
        println!("\n| Target | Measure | Result | At most | |\n|---|---|---|---|---|");
        let mut misses = 0;
        for (row, axis, measure, limit) in TARGETS {
            if let Some((_, figures)) = self.along(axis).find(|(name, _)| *name == row) {
                let value = measure.of(&figures);
                let is_met = value <= limit;
                misses += usize::from(!is_met);
                let verdict = if is_met { "met" } else { "MISSED" };
                println!("| {row} | {measure:?} | {value:.2} | {limit} | {verdict} |");
            }
        }
        self.failures.iter().for_each(|what| println!("FAILED: {what}"));
        misses == 0 && self.failures.is_empty()
    }
}

impl Measure {
    fn of(self, figures: &[(usize, [f64; 2])]) -> f64 {
        let ([smallest, _], [ours, control]) = (figures[0].1, figures[figures.len() - 1].1);
        match self {
            Self::Value => ours,
            Self::Growth => ours / smallest,
            Self::Ratio => ours / control,
        }
    }
}
