//! Writes metrics with the names and labels that redis_exporter uses for Redis Sentinel, so existing dashboards and alerts work.

use sentinel_core::commit::Group;

use super::page::Page;
use super::servers::is_up;
use crate::clients::info;
use crate::views::instances::Reader;

pub(super) fn write(page: &mut Page, reader: &Reader<'_>) {
    page.single(
        "masters",
        "gauge",
        "Monitored masters.",
        reader.monitored_groups().count(),
    );
    page.single("tilt", "gauge", "In TILT mode.", u8::from(reader.view.in_tilt()));
    page.single(
        "scripts_queue_length",
        "gauge",
        "Queued and running scripts.",
        reader.view.scripts.load().len(),
    );
    let all: Vec<_> = reader
        .monitored_groups()
        .map(|group| (group, reader.announced(&group.address).to_string()))
        .collect();
    page.family("master_status", "gauge", "1 = ok.");
    for (group, address) in &all {
        let status = info::line(reader, group).status.to_string();
        let labels = [
            ("master_name", group.name.as_str()),
            ("master_address", address),
            ("master_status", &status),
        ];
        page.sample("master_status", &labels, u8::from(status == "ok"));
    }
    let mut family = |name: &str, help: &str, value: &dyn Fn(&Group) -> usize| {
        page.family(name, "gauge", help);
        for (group, address) in &all {
            let labels = [("master_name", group.name.as_str()), ("master_address", address)];
            page.sample(name, &labels, value(group));
        }
    };
    family("master_slaves", "Known replicas.", &|group| group.replicas.len());
    family("master_ok_slaves", "Replicas that answer.", &|group| {
        let views = group
            .replicas
            .keys()
            .filter_map(|address| reader.instance(group, address));
        views.filter(|view| is_up(view)).count()
    });
    family(
        "master_sentinels",
        "Sentinels that monitor the master.",
        &|group| info::line(reader, group).sentinels,
    );
    family(
        "master_ok_sentinels",
        "Sentinels that monitor the master and answer.",
        &|group| reader.usable_sentinels(group),
    );
}
