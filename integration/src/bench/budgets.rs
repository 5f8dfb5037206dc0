//! Checks benchmark results against budgets. A budget is the highest allowed ratio to Redis Sentinel's result in the same run.

use std::process::Command;

use crate::harness::sentinel::Program;

/// The rows of the closing table.
#[derive(Debug, Default)]
pub struct Budgets {
    rows: Vec<String>,
    misses: usize,
}

impl Budgets {
    /// Adds a row. `stock` is Redis Sentinel's figure. One that could not be measured is NaN, and misses its budget.
    pub fn judge(&mut self, what: &str, ours: f64, stock: f64, budget: f64) {
        let ratio = ours / stock;
        let is_met = ratio <= budget;
        self.misses += usize::from(!is_met);
        let verdict = if is_met { "met" } else { "MISSED" };
        self.rows.push(format!(
            "| {what} | {stock:.2} | {ours:.2} | {ratio:.3} | {budget} | {verdict} |"
        ));
    }

    /// Prints the table, and returns whether every budget is met.
    #[must_use]
    pub fn print(&self) -> bool {
        if !self.rows.is_empty() {
            let output = Program::Stock
                .path()
                .ok()
                .and_then(|path| Command::new(path).arg("--version").output().ok());
            let version = output.map(|output| output.stdout).unwrap_or_default();
            println!("\nCompared with {}", String::from_utf8_lossy(&version));
            println!(
                "| | Redis Sentinel | This | Ratio | Budget | |\n|---|---|---|---|---|---|\n{}",
                self.rows.join("\n")
            );
        }
        self.misses == 0
    }
}
