//! Shows a progress line on standard error, if that is a terminal. The line appears after a second and is cleared at the end.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressState, ProgressStyle};

const SHOWN_AFTER: Duration = Duration::from_secs(1);
const DRAWN_EVERY: Duration = Duration::from_millis(200);

/// Shows progress until the result is dropped. Other output must go through [`ProgressBar::suspend`] until then.
pub(super) fn show_progress(label: &str) -> ProgressBar {
    let label = label.to_owned();
    let line = move |state: &ProgressState, out: &mut dyn std::fmt::Write| {
        if state.elapsed() >= SHOWN_AFTER {
            let count = state.len().map(|all| format!(" {} of {all},", state.pos()));
            let _ = write!(
                out,
                "{label}:{} {} s",
                count.unwrap_or_default(),
                state.elapsed().as_secs()
            );
        }
    };
    let style = ProgressStyle::with_template("{line}").unwrap_or_else(|_| ProgressStyle::default_spinner());
    let bar = ProgressBar::new_spinner()
        .with_style(style.with_key("line", line))
        .with_finish(ProgressFinish::AndClear);
    bar.enable_steady_tick(DRAWN_EVERY);
    bar
}

/// Shows progress while `request` runs.
pub(super) fn with_progress<T>(label: &str, request: impl FnOnce() -> T) -> T {
    let _progress = show_progress(label);
    request()
}
