//! Writes metrics on whether each master can fail over, as `sentinelctl why` reports it, and on its last failover.

use sentinel_core::commit::{RefusalReason, Step};
use sentinel_core::operators::{Explanation, Obstacle};

use super::page::{Page, seconds};
use crate::views::instances::Reader;

/// Each phase's label, and the steps that start and end it.
const PHASES: [(&str, Step, Step); 6] = [
    ("agree", Step::FirstDown, Step::ObjectivelyDown),
    ("open", Step::ObjectivelyDown, Step::Opened),
    ("choose", Step::Opened, Step::Chosen),
    ("promote", Step::Chosen, Step::Promoted),
    ("switch", Step::Promoted, Step::Switched),
    ("reconfigure", Step::Switched, Step::Closed),
];

pub(super) fn write(page: &mut Page, reader: &Reader<'_>, all: &[Explanation]) {
    page.family(
        "master_can_failover",
        "gauge",
        "The master can fail over; if 0, the label gives the reason.",
    );
    for explained in all {
        let reason = explained.obstacle.as_ref().map(Obstacle::name);
        sample_with_reason(
            page,
            "master_can_failover",
            &[("master", explained.master.as_str())],
            reason,
        );
    }
    page.family(
        "replica_eligible",
        "gauge",
        "The replica can be promoted; if 0, the label gives the reason.",
    );
    for Explanation { master, forecast, .. } in all {
        // Skip `NotAwaited`: it is listed in addition to a replica's actual reason, and also for the master.
        let refused = forecast
            .refused
            .iter()
            .filter(|r| r.reason != RefusalReason::NotAwaited);
        let refused = refused.map(|r| {
            (
                &r.replica,
                (r.reason != RefusalReason::RankedLower).then(|| r.reason.name()),
            )
        });
        for (replica, reason) in forecast.target.iter().map(|target| (target, None)).chain(refused) {
            let labels = [("master", master.as_str()), ("server", &replica.to_string())];
            sample_with_reason(page, "replica_eligible", &labels, reason);
        }
    }
    page.family(
        "server_held",
        "gauge",
        "The server is parked, protected or unrelated.",
    );
    for Explanation {
        master,
        server_notes: remarks,
        ..
    } in all
    {
        for remark in remarks {
            let labels = [
                ("master", master.as_str()),
                ("server", &remark.server.to_string()),
                ("reason", remark.name()),
            ];
            page.sample("server_held", &labels, 1);
        }
    }
    verdicts(page, reader, all);
    better_priority(page, all);
    durability(page, all);
    safeguards(page, all);
    last_failover(page, reader);
    super::set_aside::write(page, reader);
}

fn verdicts(page: &mut Page, reader: &Reader<'_>, all: &[Explanation]) {
    page.family(
        "master_verdict",
        "gauge",
        "The master's most urgent problem, as why and the console name it.",
    );
    let members = reader.view.cluster();
    for why in all {
        let verdict = why.verdict(&crate::admin::why::warnings(reader, &members, why), "");
        let labels = [
            ("master", why.master.as_str()),
            ("severity", verdict.severity.name()),
            ("verdict", verdict.label),
        ];
        page.sample("master_verdict", &labels, 1);
    }
}

fn better_priority(page: &mut Page, all: &[Explanation]) {
    page.family(
        "better_priority_available",
        "gauge",
        "A replica that can be promoted has a better replica-priority than the master.",
    );
    for why in all {
        let labels = [("master", why.master.as_str())];
        page.sample(
            "better_priority_available",
            &labels,
            u8::from(why.preferred.is_some()),
        );
    }
}

fn durability(page: &mut Page, all: &[Explanation]) {
    page.family(
        "durability_state",
        "gauge",
        "The state of durability sync; absent for an async master.",
    );
    for Explanation {
        master, sync_health, ..
    } in all
    {
        if let Some(sync_health) = sync_health {
            page.sample(
                "durability_state",
                &[("master", master.as_str()), ("state", sync_health.level.name())],
                1,
            );
        }
    }
    page.family(
        "durability_problem",
        "gauge",
        "What keeps durability sync from being healthy.",
    );
    for why in all {
        for found in why
            .sync_health
            .iter()
            .flat_map(|sync_health| &sync_health.findings)
        {
            let labels = [
                ("master", why.master.as_str()),
                ("server", &found.about),
                ("cause", &found.what),
                ("remedy", &found.remedy),
            ];
            page.sample("durability_problem", &labels, 1);
        }
    }
}

fn safeguards(page: &mut Page, all: &[Explanation]) {
    page.family(
        "safeguard_in_force",
        "gauge",
        "Whether fence-isolated-master or trust-aof is in force; absent if it is off.",
    );
    for why in all {
        for safeguard in &why.safeguards {
            let labels = [("master", why.master.as_str()), ("option", safeguard.option)];
            sample_with_reason(
                page,
                "safeguard_in_force",
                &labels,
                (!safeguard.is_in_force()).then_some(safeguard.state),
            );
        }
    }
    page.family(
        "master_writes_paused",
        "gauge",
        "Whether this sentinel pauses the master's writes, because both are cut off.",
    );
    for why in all {
        let is_paused = why.safeguards.iter().any(|safeguard| safeguard.is_pausing());
        page.sample(
            "master_writes_paused",
            &[("master", why.master.as_str())],
            u8::from(is_paused),
        );
    }
}

/// Writes 1 if there is no `reason`, and otherwise 0 with the reason as a label.
fn sample_with_reason(page: &mut Page, name: &str, labels: &[(&str, &str)], reason: Option<&str>) {
    match reason {
        None => page.sample(name, labels, 1),
        Some(reason) => page.sample(name, &[labels, &[("reason", reason)]].concat(), 0),
    }
}

fn last_failover(page: &mut Page, reader: &Reader<'_>) {
    let switched = || {
        reader.state.groups.values().filter_map(|group| {
            let closed = group.history.iter().rfind(|closed| closed.outcome.switched())?;
            Some((("master", group.name.as_str()), closed))
        })
    };
    page.family(
        "last_failover_phase_seconds",
        "gauge",
        "Duration of each phase of the last failover.",
    );
    for (master, closed) in switched() {
        for (phase, from, to) in PHASES {
            if let Some((from, to)) = closed.plan.at(from).zip(closed.plan.at(to)) {
                page.sample(
                    "last_failover_phase_seconds",
                    &[master, ("phase", phase)],
                    seconds(to.ms_since(from)),
                );
            }
        }
    }
    page.family(
        "last_failover_timestamp_seconds",
        "gauge",
        "When the last failover switched the master.",
    );
    for (master, closed) in switched() {
        if let Some(at) = closed.plan.at(Step::Switched) {
            page.sample("last_failover_timestamp_seconds", &[master], seconds(at.0));
        }
    }
    page.family(
        "last_failover_loss_bytes",
        "gauge",
        "Estimated bytes lost in the last failover; absent if unknown.",
    );
    for (master, closed) in switched() {
        if let Some(bytes) = closed.loss_bound_bytes {
            page.sample("last_failover_loss_bytes", &[master], bytes);
        }
    }
}
