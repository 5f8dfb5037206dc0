//! Writes the standard `process_*` metrics of the Prometheus client libraries, omitting those that the OS does not provide.

use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use super::page::Page;

pub(super) fn write(page: &mut Page) {
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    let cpu = format!("{}.{:09}", cpu.tv_sec, cpu.tv_nsec);
    page.single("cpu_seconds_total", "counter", "CPU time of all threads.", cpu);
    if let Ok(open) = std::fs::read_dir("/dev/fd") {
        page.single("open_fds", "gauge", "Open descriptors.", open.count());
    }
    if let Some(limit) = getrlimit(Resource::Nofile).current {
        page.single("max_fds", "gauge", "Limit of open descriptors.", limit);
    }
    if let Some(bytes) = resident_bytes() {
        page.single("resident_memory_bytes", "gauge", "Resident memory.", bytes);
    }
}

fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_whitespace()
        .next()?
        .parse::<u64>()
        .ok()?
        .checked_mul(1_024)
}
