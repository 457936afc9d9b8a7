use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{ClientNamesResolver, ClientNamesWatch, MAX_AGE, mentioned};
use crate::access::acl::{Asker, ClientName, ClientNames};
use crate::config::load::Origin;
use crate::live_config::Settings;
use crate::profiles::SessionProfiles;

fn settings(profiles: &str) -> Arc<Settings> {
    let (config, _) = Origin::for_test().parse("", "").unwrap();
    let (profiles, _) = SessionProfiles::parse("profiles", profiles).unwrap();
    Arc::new(Settings::new(&config, Arc::new(profiles)))
}

/// Whether a client with this address may use the profile `p`.
fn sees(settings: &Settings, address: &str, client_names: &ClientNames) -> bool {
    let profile = settings.profiles().unwrap().get("p").unwrap();
    profile.acl.allows(&Asker {
        user: None,
        groups: None,
        client: Some(address.parse().unwrap()),
        client_names,
    })
}

async fn published(names: &mut ClientNamesWatch, what: impl Fn(&ClientNames) -> bool) {
    let limit = Duration::from_secs(20);
    let waited = tokio::time::timeout(limit, names.wait_for(|names| what(names))).await;
    let came = matches!(waited, Ok(Ok(_)));
    drop(waited);
    assert!(came, "not published: {:?}", names.borrow());
}

#[test]
fn client_names_are_collected_without_duplicates() {
    let settings = settings(
        "[a]\nacl-clients-allow=desk1, 10.0.0.1, ALL\nacl-clients-deny=Desk2.lab.test\n\
         [b]\nacl-clients-allow=DESK1,10.0.0.0/8,10.0.0.1-10.0.0.2\n[c]\n",
    );
    let names: Vec<String> = mentioned(&settings)
        .iter()
        .map(ToString::to_string)
        .collect();
    assert_eq!(names, ["desk1", "desk2.lab.test"]);
}

#[tokio::test]
async fn names_are_resolved_and_removed_with_their_profiles() {
    // The only name that every system can resolve.
    let with_name = settings("[p]\nacl-clients-allow=localhost\n");
    let (sender, watched) = watch::channel(Arc::clone(&with_name));
    let (mut resolver, mut names) = ClientNamesResolver::new(watched);
    // A lookup that hangs delays neither others nor changes.
    resolver.lookups.spawn(std::future::pending());
    assert!(!sees(&with_name, "127.0.0.1", &names.borrow()));
    let mut tasks = JoinSet::new();
    let stop = CancellationToken::new();
    tasks.spawn(resolver.run(stop.clone()));
    published(&mut names, |names| sees(&with_name, "127.0.0.1", names)).await;
    assert!(!sees(&with_name, "10.0.0.1", &names.borrow()));
    sender.send_replace(settings("[p]\n"));
    published(&mut names, |names| *names == ClientNames::default()).await;
    stop.cancel();
    assert!(tasks.join_next().await.is_some());
}

#[tokio::test(start_paused = true)]
async fn addresses_remain_valid_for_a_while_if_lookups_fail() {
    let (_sender, settings) = watch::channel(settings(""));
    let (mut resolver, names) = ClientNamesResolver::new(settings);
    let name = ClientName::parse("desk1").unwrap();
    let address: IpAddr = "10.0.0.1".parse().unwrap();
    resolver.record(name.clone(), Ok([address].into()));
    resolver.publish();
    let known = ClientNames::from_iter([(name.clone(), vec![address])]);
    assert_eq!(**names.borrow(), known);
    tokio::time::advance(MAX_AGE).await;
    resolver.record(name, Err(std::io::ErrorKind::TimedOut.into()));
    resolver.publish();
    assert_eq!(**names.borrow(), known);
    tokio::time::advance(Duration::from_secs(1)).await;
    resolver.publish();
    assert_eq!(**names.borrow(), ClientNames::default());
}
