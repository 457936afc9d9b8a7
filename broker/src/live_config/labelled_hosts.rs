//! Adds servers to the session profiles that select them by label.

use std::collections::BTreeMap;
use std::sync::Arc;

use gossip::{Member, Members};
use pki::Role;
use proto::NodeId;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::farm::view::FarmView;
use crate::farm::view::feed::FeedHandle;
use crate::live_config::{Settings, SettingsWatch};
use crate::profiles::labelled::LabelledServer;

/// Publishes the settings with complete profiles, after each change of the settings or of labels.
#[derive(Debug)]
pub struct LabelledHosts {
    settings: SettingsWatch,
    members: watch::Receiver<Arc<Members>>,
    feed: FeedHandle,
    /// The servers in the published profiles.
    servers: Vec<LabelledServer>,
    published: watch::Sender<Arc<Settings>>,
}

impl LabelledHosts {
    /// Creates the task. Labels select no servers until it runs.
    pub fn new(
        settings: SettingsWatch,
        members: watch::Receiver<Arc<Members>>,
        feed: FeedHandle,
    ) -> (Self, SettingsWatch) {
        let (published, complete) = watch::channel(Arc::clone(&settings.borrow()));
        let task = Self {
            settings,
            members,
            feed,
            servers: Vec::new(),
            published,
        };
        (task, complete)
    }

    /// Runs until `stop`.
    pub async fn run(mut self, stop: CancellationToken) {
        self.members.mark_changed();
        let mut views = self.feed.views();
        // The view gets a new index whenever a server is added or removed.
        let mut index = Arc::clone(views.borrow().hosts());
        loop {
            let new_index = async {
                let view = views
                    .wait_for(|view| !Arc::ptr_eq(view.hosts(), &index))
                    .await;
                view.map(|view| Arc::clone(view.hosts()))
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                changed = self.settings.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                Ok(new) = new_index => {
                    index = new;
                    self.members.mark_changed();
                    continue;
                }
                changed = self.members.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let servers = labelled(&self.members.borrow_and_update(), &self.feed.view());
                    if servers == self.servers {
                        continue;
                    }
                    self.servers = servers;
                }
            }
            self.publish();
        }
    }

    fn publish(&mut self) {
        let settings = Arc::clone(&self.settings.borrow_and_update());
        let complete = match settings.profiles() {
            Some(profiles) if profiles.use_labels() => {
                let profiles = profiles.with_labelled(&self.servers);
                Arc::new(settings.with_profiles(Arc::new(profiles)))
            }
            _ => settings,
        };
        self.published.send_replace(complete);
    }
}

/// Returns the servers that gossip lists, and all others that this replica knows or remembers: one that is down may
/// still have desktops. Omits those that an operator has removed.
fn labelled(members: &Members, view: &FarmView) -> Vec<LabelledServer> {
    let known = view.nodes().map(|server| &server.member);
    let listed = members
        .iter()
        .filter(|member| member.role == Role::Agent && !view.forgotten().contains(&member.node));
    // Of a server that is in both, gossip has the newer labels.
    let all: BTreeMap<&NodeId, &Arc<Member>> = known
        .chain(listed)
        .map(|member| (&member.node, member))
        .collect();
    let server = |member: &Arc<Member>| {
        let advert = &member.advert;
        LabelledServer::new(&member.node, &advert.names, &advert.labels)
    };
    all.into_values().filter_map(server).collect()
}

#[cfg(test)]
mod tests {
    use gossip::Members;
    use tokio::time::Instant;

    use super::labelled;
    use crate::farm::view::testing::{member, view_after};

    #[test]
    fn connected_servers_keep_their_labels_without_gossip() {
        let listed = Members::from_iter([member("s1", true)]);
        let gossip = [listed.clone(), Members::default()];
        let view = view_after(&gossip, vec![("s1", vec![])], Instant::now());
        let expected = labelled(&listed, &view);
        assert_eq!(expected.len(), 1);
        assert_eq!(labelled(&Members::default(), &view), expected);
    }
}
