//! The brokers of this daemon: the main one and those of `[brokers]`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use gossip::Members;
use proto::Problem;
use runtime::process::Parts;
use runtime::{Board, Checks, Schedule};
use tokio::sync::watch;

use crate::access::accounts::Accounts;
use crate::access::groups::GroupsHandle;
use crate::auth::Authenticator;
use crate::checks::{browsers, placement, profile_hosts, sessions};
use crate::config::load::Origin;
use crate::config::{Config, NamedBroker};
use crate::farm::view::FarmView;
use crate::frontend::https::sites::Site;
use crate::frontend::https::{BodyReader, Frontend, router};
use crate::live_config::client_names::ClientNamesResolver;
use crate::live_config::labelled_hosts::LabelledHosts;
use crate::live_config::listed_names::ListedNamesResolver;
use crate::live_config::reload::SettingsReloader;
use crate::live_config::{Settings, SettingsWatch};
use crate::requests::access::Directory;
use crate::requests::{Broker, FarmServices, PageGate};
use crate::web::desktop::{DesktopLimits, DesktopServices};
use crate::web::user::{self, UserPage};

/// The brokers that were added so far, and what they share.
pub(super) struct BrokerSet {
    pub(super) authenticator: Authenticator,
    pub(super) services: FarmServices,
    pub(super) request_timeout: Duration,
    pub(super) bodies: BodyReader,
    pub(super) desktops: DesktopLimits,
    pub(super) accounts: Accounts,
    pub(super) groups: GroupsHandle,
    pub(super) members: watch::Receiver<Arc<Members>>,
    pub(super) board: Board,
    pub(super) checks: Checks,
    /// The files with session profiles.
    pub(super) profile_files: Vec<PathBuf>,
    /// One for each broker, like `reloaders` and `settings`.
    pub(super) sites: Vec<Site>,
    pub(super) reloaders: Vec<SettingsReloader>,
    pub(super) settings: Vec<SettingsWatch>,
}

/// A broker that was added.
pub(super) struct AddedBroker {
    pub(super) broker: Broker,
    pub(super) settings: SettingsWatch,
}

impl BrokerSet {
    /// Adds a broker with its parsed configuration, and the tasks that keep its settings current. The
    /// main broker has an empty name.
    pub(super) fn add(
        &mut self,
        parts: &mut Parts,
        name: &str,
        config: &Config,
        origin: Origin,
    ) -> AddedBroker {
        // Two tasks complete the settings from the files: they look up the names in ACLs, and the
        // servers that labels select.
        let (reloader, settings) = SettingsReloader::open(origin, config, name, self.board.clone());
        let (listed_names, settings) = ListedNamesResolver::new(
            settings,
            name,
            &config.mesh.state_directory,
            self.board.clone(),
        );
        parts.add("names in ACLs", listed_names.run(parts.stop_token()));
        let (labelled_hosts, settings) =
            LabelledHosts::new(settings, self.members.clone(), self.services.feed.clone());
        parts.add("labelled hosts", labelled_hosts.run(parts.stop_token()));
        let (resolver, client_names) = ClientNamesResolver::new(settings.clone());
        parts.add("client names", resolver.run(parts.stop_token()));
        self.settings.push(settings.clone());
        self.add_farm_checks(name, config, &settings);
        if config.inifile.enabled {
            let path = config.inifile.session_profiles.clone();
            self.profile_files.push(path);
        }
        let directory = Directory {
            accounts: self.accounts.clone(),
            accounts_before_login: Accounts::from_system(),
            groups: self.groups.clone(),
            client_names,
        };
        let broker = Broker::new(
            settings.clone(),
            self.authenticator.at(name),
            directory,
            self.services.clone(),
        );
        let for_clients = router(Frontend {
            broker: broker.clone(),
            request_timeout: self.request_timeout,
            bodies: self.bodies.clone(),
            clock: self.services.clock.clone(),
        });
        let for_browsers = user::router(UserPage {
            gate: PageGate::for_users(&broker),
            languages: languages::SiteLanguages::new(languages::SITE_DIRECTORY),
            feed: self.services.feed.clone(),
            clock: self.services.clock.clone(),
            desktops: DesktopServices {
                gate: PageGate::for_users(&broker),
                feed: self.services.feed.clone(),
                clock: self.services.clock.clone(),
                limits: self.desktops.clone(),
                turns: tokio_util::task::TaskTracker::new(),
            },
        });
        self.sites.push(Site {
            location: config.http.location.clone(),
            app: for_clients.merge(for_browsers),
        });
        self.reloaders.push(reloader);
        AddedBroker { broker, settings }
    }

    fn add_farm_checks(&mut self, name: &str, config: &Config, settings: &SettingsWatch) {
        // Without a farm, all hosts are unknown.
        if config.mesh.is_standalone() {
            return;
        }
        let file = config.inifile.session_profiles.display().to_string();
        let feed = self.services.feed.clone();
        let of_broker = settings.clone();
        let services = self.services.clone();
        self.checks
            .add(format!("sessions {name}"), Schedule::CHEAP, move || {
                let settings = Arc::clone(&of_broker.borrow());
                sessions::unwanted(
                    &settings,
                    &services.feed.view(),
                    services.clock.since_epoch(),
                )
            });
        let of_profiles = |find: fn(&str, &Settings, &FarmView) -> Vec<Problem>| {
            let (file, settings, feed) = (file.clone(), settings.clone(), feed.clone());
            move || {
                // Cloned: during a borrow, new settings must wait, and all requests wait for them.
                let settings = Arc::clone(&settings.borrow());
                find(&file, &settings, &feed.view())
            }
        };
        self.checks.add(
            format!("servers of profiles {name}"),
            Schedule::CHEAP,
            of_profiles(profile_hosts::unknown),
        );
        self.checks.add(
            format!("preferences of profiles {name}"),
            Schedule::CHEAP,
            of_profiles(placement::unused_preferences),
        );
        // A round takes a second.
        let shortage_rounds = u32::try_from(proto::SHORTAGE_TIME.as_secs()).unwrap_or(u32::MAX);
        self.checks.add(
            format!("memory of profiles {name}"),
            Schedule::INSTANT.report_after(shortage_rounds),
            of_profiles(placement::without_memory),
        );
        self.checks.add(
            format!("noVNC {name}"),
            Schedule::URGENT,
            of_profiles(|_file, settings, _view| browsers::missing_viewer(settings)),
        );
        self.checks.add(
            format!("browsers {name}"),
            Schedule::EACH_ROUND,
            of_profiles(|_file, settings, view| browsers::of_servers(settings, view)),
        );
        self.checks.add(
            format!("labels of profiles {name}"),
            Schedule::INSTANT,
            of_profiles(profile_hosts::wrong_labels),
        );
    }

    /// Reads the configuration of a named broker and adds the broker.
    pub(super) fn add_named(
        &mut self,
        parts: &mut Parts,
        named: &NamedBroker,
        main_origin: &Origin,
    ) -> Result<()> {
        let name = &named.name;
        let unusable = |problems: &str| {
            anyhow!("the configuration of the broker {name} can't be used: {problems}")
        };
        let origin = Origin {
            config_file: named.config_file.clone(),
            ..main_origin.clone()
        };
        // The reloader reports the warnings.
        let (config, _warnings) = origin.read().map_err(|problems| {
            let problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
            unusable(&problems.join("; "))
        })?;
        let location = &config.http.location;
        if self.sites.iter().any(|site| site.location == *location) {
            return Err(unusable(
                "its base-path and host-names in [http] are those of another broker",
            ));
        }
        self.add(parts, name, &config, origin);
        Ok(())
    }
}
