//! Carrying out rule 4: a protection is committed first, and then the server is fenced.

use sentinel_proto::peer::PROTECTION_SINCE;

use crate::data::gate::RoleChange;
use crate::data::protection::{Overwrite, left_alone_until, overwrite};
use crate::groups::execution::{Scene, wake_at};
use crate::groups::{GroupsCore, GroupsEffect};
use crate::replicated::Command;

impl GroupsCore {
    /// Starts, enforces or ends the protection of a replica. During an upgrade it is only left alone.
    pub(super) fn protect(
        &mut self,
        scene: &Scene<'_>,
        server: &sentinel_proto::HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let is_understood = self.state.understood >= PROTECTION_SINCE;
        let Some(soft) = self.groups.get_mut(scene.name).filter(|_| is_understood) else {
            return;
        };
        let view = scene.view(soft);
        let protection = match overwrite(&view, server) {
            Overwrite::Protect(protection) => Some(protection),
            Overwrite::Allowed => None,
            Overwrite::Wait | Overwrite::Unrelated | Overwrite::Disputed => return,
        };
        if let Some(until) = left_alone_until(&view, server) {
            wake_at(soft, until);
        } else if protection.as_ref() != scene.group.lineage.protected.get(server) {
            let (master, address, server) = (scene.name.clone(), scene.group.address.clone(), server.clone());
            self.propose(
                scene,
                Command::Protect {
                    master,
                    address,
                    server,
                    protection,
                },
                effects,
            );
        } else if protection.is_some() && !view.is_fenced(server) {
            self.now_and_then(scene, server, RoleChange::Protect, effects);
        }
    }
}
