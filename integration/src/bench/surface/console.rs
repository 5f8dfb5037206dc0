//! Measures the web console in Chromium: how soon it is usable, and its longest freeze while a tenth of the masters fail over.

use anyhow::{Context as _, Result};

use super::shapes::Figures;
use super::site::TIMEOUT;
use crate::harness::browser::chromium;
use crate::harness::console::Console;

pub(super) const USABLE: &str = "the console is usable";
pub(super) const FREEZE: &str = "the console's longest freeze during failovers";

/// The browser reports tasks of 50 ms or more.
const OBSERVE: &str = "window.longest = 0; new PerformanceObserver((tasks) => \
    tasks.getEntries().forEach((task) => { longest = Math.max(longest, task.duration); })).observe({ type: 'longtask' })";

pub(super) fn measure(admin: u16, fail_over: impl FnOnce() -> Result<()>) -> Result<Figures> {
    if chromium().is_none() {
        eprintln!("SKIPPED for lack of Chromium: the console");
        return Ok(Vec::new());
    }
    let mut page = Console::on(admin)?;
    page.wait_until("document.querySelector('.tree') !== null", TIMEOUT)?;
    let usable_ms = page.value("performance.now()")?.as_f64().context("no time")?;
    page.value(OBSERVE)?;
    fail_over()?;
    page.wait_text("#verdict", "replica down", TIMEOUT)?;
    let freeze_ms = page.value("longest")?.as_f64().context("no time")?;
    Ok(vec![(USABLE, usable_ms), (FREEZE, freeze_ms)])
}
