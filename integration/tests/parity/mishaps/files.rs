//! Tests changes that an operator makes by editing the sentinels' files and restarting them.

use integration::parity::mishaps::plan::{Change, Rollout};

use super::*;

const WITHOUT_VOLUMES: Setup = Setup {
    has_volumes: false,
    ..PLAIN
};
const DOWN_AFTER: &str = "down-after-milliseconds";

impl Case {
    fn has_option(&self, option: &str, wanted: &str) -> Result<()> {
        self.site.deployment.nodes.iter().try_for_each(|sentinel| {
            let value = sentinel.master()?.remove(option);
            ensure!(value.as_deref() == Some(wanted), "{option} is {value:?}");
            Ok(())
        })
    }

    fn await_option(&self, option: &str, wanted: &str) -> Result<()> {
        wait("the value is in force", || self.has_option(option, wanted))
    }

    fn check_of(&self, sentinel: usize) -> Result<serde_json::Value> {
        self.site.admin(sentinel, "/v1/check")
    }
}

mod needs_root {
    use super::*;

    #[test]
    fn a_changed_template_and_its_rollback_take_effect_without_directories() -> Result<()> {
        running(WITHOUT_VOLUMES, |case| {
            for ms in [1_500, 3_000] {
                case.apply(&Step::Change(Change::Directive(DOWN_AFTER, ms), Rollout::InTurn))?;
                case.await_option(DOWN_AFTER, &ms.to_string())?;
                case.await_ready()?;
            }
            case.fail_over().map(drop)
        })
    }

    #[test]
    fn a_line_that_only_one_file_has_is_reported_and_kept() -> Result<()> {
        running(WITHOUT_VOLUMES, |case| {
            case.apply(&Step::Differ(0, Mistake::Quorum(1)))?;
            case.await_ready()?;
            let remedy = format!("SENTINEL SET {GROUP} quorum 1");
            (0..3).try_for_each(|sentinel| {
                wait("check names the line", || {
                    contains(case.check_of(sentinel)?, &remedy)
                })
            })?;
            wait("the log names it", || {
                contains(case.site.deployment.nodes[0].log(), &remedy)
            })?;
            case.sentinel_command(0, "FLUSHCONFIG")?;
            let file = std::fs::read_to_string(case.site.hosts.disk_from_outside(0).join("sentinel.conf"))?;
            contains(file, &format!("{SERVER_PORT} 1\n"))?;
            case.has_option("quorum", "2")
        })
    }

    #[test]
    fn an_unchanged_template_never_undoes_sentinel_set() -> Result<()> {
        running(WITHOUT_VOLUMES, |case| {
            case.sentinel_command(0, &format!("SET {GROUP} {DOWN_AFTER} 2500"))?;
            for turn in 0..6 {
                let slot = vec![turn % 3];
                case.apply(&if turn < 3 {
                    Step::RestartSentinels(slot)
                } else {
                    Step::ReplaceSentinels(slot)
                })?;
                case.await_ready()?;
            }
            let sentinels = &case.site.roster.sentinels;
            holds_for("the value stays", Duration::from_secs(5), || {
                sentinels.iter().try_for_each(|at| {
                    contains(&case.site.deployment.nodes[*at].master()?[DOWN_AFTER], "2500")
                })
            })
        })
    }

    #[test]
    fn an_added_password_is_used_without_directories() -> Result<()> {
        running(WITHOUT_VOLUMES, |case| {
            case.apply(&Step::Change(Change::ServerPassword, Rollout::InTurn))?;
            case.await_ready()?;
            wait("the cluster has the password", || {
                let findings = case.check_of(0)?.to_string();
                ensure!(
                    !findings.contains("file-login") && !findings.contains("file-differs"),
                    "{findings}"
                );
                Ok(())
            })?;
            case.fail_over()?;
            let shows_it = |sentinel: &integration::harness::Daemon| sentinel.logged("rotated-secret") > 0;
            ensure!(
                !case.site.deployment.nodes.iter().any(shows_it),
                "a log has the password"
            );
            Ok(())
        })
    }

    #[test]
    fn sentinels_with_their_directories_follow_new_addresses() -> Result<()> {
        running(PLAIN, |case| {
            case.apply(&Step::Change(Change::Addresses, Rollout::AllAtOnce))?;
            case.await_ready()?;
            case.fail_over().map(drop)
        })
    }
}
