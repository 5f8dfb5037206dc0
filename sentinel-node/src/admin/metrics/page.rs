//! Writes the Prometheus text exposition format.

use std::borrow::Cow;
use std::fmt::{Display, Write as _};
use std::time::Duration;

/// A metrics page being built. All samples of a family must directly follow its `family` call.
pub(super) struct Page {
    text: String,
    prefix: &'static str,
}

impl Page {
    pub(super) fn new() -> Self {
        Self {
            text: String::new(),
            prefix: "sentinel",
        }
    }

    /// Sets the name prefix for subsequent metrics.
    pub(super) fn with_prefix(&mut self, prefix: &'static str) -> &mut Self {
        self.prefix = prefix;
        self
    }

    pub(super) fn family(&mut self, name: &str, kind: &str, help: &str) {
        let prefix = self.prefix;
        // Writing to a String cannot fail, here and below.
        let _ = writeln!(
            self.text,
            "# HELP {prefix}_{name} {help}\n# TYPE {prefix}_{name} {kind}"
        );
    }

    pub(super) fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        self.text.extend([self.prefix, "_", name]);
        for (at, (key, text)) in labels.iter().enumerate() {
            self.text
                .extend([if at == 0 { "{" } else { "," }, key, "=\"", &escape(text), "\""]);
        }
        self.text.push_str(if labels.is_empty() { " " } else { "} " });
        let _ = writeln!(self.text, "{value}");
    }

    pub(super) fn single(&mut self, name: &str, kind: &str, help: &str, value: impl Display) {
        self.family(name, kind, help);
        self.sample(name, &[], value);
    }

    pub(super) fn text(self) -> String {
        self.text
    }
}

/// Converts to seconds, the base unit of time in Prometheus.
pub(super) fn seconds(ms: u64) -> f64 {
    Duration::from_millis(ms).as_secs_f64()
}

fn escape(text: &str) -> Cow<'_, str> {
    if !text.bytes().any(|byte| matches!(byte, b'\\' | b'"' | b'\n')) {
        return text.into();
    }
    text.replace('\\', "\\\\")
        .replace('"', "\\\"")
        .replace('\n', "\\n")
        .into()
}
