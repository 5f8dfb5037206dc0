//! Tests the list with many masters, and with awkward names.

use integration::harness::ports::Port;

use super::*;

const NAMES: &str = "[...document.querySelectorAll('.fold .name')].map((e) => e.innerText)";
const OPEN: &str = "document.querySelector('[aria-expanded=true]')";

fn go_to(page: &mut Console, name: &str) -> Result<()> {
    page.value(&format!("location.hash = '#/' + encodeURIComponent({name:?})"))
        .map(drop)
}

/// Adds masters that never answer.
fn add_shards(cluster: &Cluster, unused: &Port) -> Result<()> {
    (1..200).try_for_each(|number| {
        sentinel(
            cluster,
            &format!("MONITOR shard-{number} 127.0.0.1 {} 2", unused.number()),
        )
    })
}

mod needs_chromium {
    use super::*;

    mod needs_idle_machine {
        use super::*;

        #[test]
        fn only_a_page_of_masters_is_drawn_with_problems_first() {
            let name = "only_a_page_of_masters_is_drawn_with_problems_first";
            with_console(name, |cluster, page| {
                let unused = Port::reserve()?;
                add_shards(cluster, &unused)?;
                page.expect("#verdict", "and 196 more")?;
                let drawn = page.value(&format!("{NAMES}.length"))?;
                ensure!(drawn == 51, "{drawn} masters are drawn");
                // The healthy master is last, and is drawn because it is open.
                let expected = format!("shard-1,shard-2,shard-3,shard-10,{GROUP}");
                page.wait_until(
                    &format!("[0, 1, 2, 9, 50].map((at) => {NAMES}[at]).join() == '{expected}'"),
                    TIMEOUT,
                )?;
                page.activate("[data-do=more]")?;
                page.wait_until(&format!("{NAMES}.length == 101"), TIMEOUT)?;
                page.focus("#filter")?;
                page.type_text("SHARD-19")?;
                page.wait_until(
                    &format!("{NAMES}.length == 11 && {NAMES}[10] == 'shard-199'"),
                    TIMEOUT,
                )
            });
        }

        #[test]
        fn a_link_leads_to_its_master_or_to_none() {
            let name = "a_link_leads_to_its_master_or_to_none";
            scenario(name, options(), |cluster| {
                cluster.require_ours();
                let (unused, admin) = (Port::reserve()?, cluster.node(0)?.admin_port());
                add_shards(cluster, &unused)?;
                let page = &mut Console::at(&format!("http://{}/#/shard-1500", address(admin)))?;
                page.expect("#verdict", "more")?;
                ensure!(
                    page.value(&format!("{OPEN} == null"))? == true,
                    "another master is open"
                );
                page.expect("#master-list", "no master named shard-1500")?;
                let is_in_view = format!(
                    "{OPEN}?.dataset.master == 'shard-150' && !!document.querySelector('.tree') \
 && Math.abs(2 * {OPEN}.getBoundingClientRect().top - innerHeight) <= innerHeight + 2"
                );
                go_to(page, "shard-150")?;
                page.wait_until(&is_in_view, TIMEOUT)?;
                Console::at(&format!("http://{}/#/shard-150", address(admin)))?
                    .wait_until(&is_in_view, TIMEOUT)
            });
        }

        #[test]
        fn any_name_can_be_opened_and_fits_a_phone() {
            let name = "any_name_can_be_opened_and_fits_a_phone";
            with_console(name, |cluster, page| {
                let (master, long) = (cluster.master_port()?, "w".repeat(200));
                let mut current = GROUP;
                for name in ["..", ".", "<b>a/b?c#%", &long] {
                    sentinel(cluster, &format!("REMOVE {current}"))?;
                    sentinel(cluster, &format!("MONITOR {name} 127.0.0.1 {master} 2"))?;
                    current = name;
                    go_to(page, name)?;
                    page.expect("#verdict", &format!("{name} is healthy"))?;
                    page.expect(".tree", &address(master))?;
                    page.activate("[data-do=pause]")?;
                    if name == long {
                        page.photograph("long-name")?;
                    }
                    page.confirm("Pause")?;
                    page.result(&format!("Done: {name} is paused"))?;
                }
                Ok(())
            });
        }
    }
}
