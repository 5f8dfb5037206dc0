//! Times every command, route and subcommand at a small size and at the limit, along each [`Axis`].

mod catalog;
mod console;
mod proxy;
mod report;
mod shapes;
mod site;
mod walk;

use anyhow::{Result, ensure};

use self::catalog::Kind;
pub use self::catalog::uncovered;
pub use self::report::Report;
pub use self::site::Axis;
use self::site::Site;
use self::walk::Walker;
use crate::harness::sentinel::Program;

impl Report {
    /// Measures one deployment. Only the rows whose label contains `only` are timed. `net` selects the subnet of model servers.
    pub fn measure(&mut self, program: &Program, (axis, size): (Axis, usize), net: u8, only: &str) {
        if let Err(error) = self.try_measure(program, (axis, size), net, only) {
            self.fail(
                Some((axis, size)),
                format!("{program:?}, {size} {axis:?}: {error:#}"),
            );
        }
    }

    fn try_measure(
        &mut self,
        program: &Program,
        (axis, size): (Axis, usize),
        net: u8,
        only: &str,
    ) -> Result<()> {
        let (mut site, place) = (Site::start(program, axis, size, net)?, Some((axis, size)));
        let is_ours = program.is_ours();
        if is_ours {
            let uncovered = uncovered(&program.path()?, site.node().admin_port())?;
            ensure!(uncovered.is_empty(), "requests.txt lacks {uncovered:?}");
        }
        for (name, value) in shapes::before_walk(&mut site, axis, size)? {
            self.add(name, place, is_ours, value);
        }
        let mut walker = Walker::new(&site)?;
        let mut has_shut_down = false;
        for row in catalog::rows().iter().filter(|row| row.label.contains(only)) {
            if walker.applies(row) {
                match walker.time(row) {
                    Ok(ms) => self.add(&row.label, place, is_ours, ms),
                    Err(error) if is_ours => self.fail(place, format!("{size} {axis:?}: {error:#}")),
                    Err(_) => {}
                }
                has_shut_down = row.kind == Kind::Once && !site.has_copy;
            }
        }
        if has_shut_down {
            let node = &mut site.nodes_mut()[0];
            node.process()?.wait_exit(site::TIMEOUT)?;
            node.launch()?;
            node.wait_ping_for(site::TIMEOUT)?;
            site.wait_healthy()?;
        }
        for (name, value) in shapes::after_walk(&mut site, axis)? {
            self.add(name, place, is_ours, value);
        }
        Ok(())
    }

    /// Measures the proxy beside HAProxy.
    pub fn measure_proxy(&mut self, program: &Program) {
        match proxy::measure(program) {
            Ok(rows) => {
                for (name, [ours, control]) in rows {
                    self.add(name, None, true, ours);
                    self.add(name, None, false, control);
                }
            }
            Err(error) => self.fail(None, format!("the proxy: {error:#}")),
        }
    }
}
