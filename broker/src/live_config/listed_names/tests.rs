use super::{Names, RETRY_INTERVAL, StoredMembers};
use crate::access::names::{Identity, Meaning};
use crate::access::system::{Answer, Kind};

/// What the name service says about the group `staff`, with this ID if it has one.
fn answer(id: Option<u32>) -> Answer {
    let group = id.map(|id| Identity {
        id,
        members: Vec::new(),
    });
    let by_name = |_: &str| Ok::<_, !>(group.clone());
    Answer {
        meaning: Meaning::of("staff", by_name, |_| Ok(None)).unwrap(),
        is_certain: true,
    }
}

#[tokio::test(start_paused = true)]
async fn group_that_vanishes_for_a_moment_keeps_its_meaning() {
    let name = (Kind::Group, "staff".into());
    let mut names = Names::default();
    names.wanted.insert(name.clone());
    let members_of_3000 =
        |names: &Names| names.listed().groups.of_account(&[3000], &[]).certain.len();

    names.record(name.clone(), Ok(answer(Some(3000))));
    assert_eq!(members_of_3000(&names), 1);
    names.have_changed = false;
    names.record(name.clone(), Ok(answer(None)));
    assert_eq!(members_of_3000(&names), 1, "it was missing only once");
    assert!(!names.have_changed);
    assert_eq!(names.new_or_uncertain().count(), 1, "it is looked up soon");
    let now = tokio::time::Instant::now();
    let retry = (now + RETRY_INTERVAL, logins::Lookup::Retry);
    assert_eq!(names.schedule.next(now, false), retry);

    // It is back.
    names.record(name.clone(), Ok(answer(Some(3000))));
    names.record(name.clone(), Ok(answer(None)));
    assert_eq!(members_of_3000(&names), 1);
    // It is gone.
    names.record(name, Ok(answer(None)));
    assert_eq!(members_of_3000(&names), 0);
    assert!(names.have_changed);
}

#[tokio::test(start_paused = true)]
async fn id_that_a_name_may_have_lost_counts_in_deny_lists_only() {
    for kind in [Kind::User, Kind::Group] {
        let name = (kind, "staff".into());
        let mut names = Names::default();
        names.wanted.insert(name.clone());
        // Each answer, then the number of certain and of possible entries for the ID 3000.
        for (step, (id, is_certain, expected)) in [
            (Some(3000), true, (1, 0)),
            (None, false, (1, 0)),
            (None, false, (0, 1)),
            (None, false, (0, 1)),
            // Another spelling of the name is found.
            (Some(3001), false, (0, 1)),
            (Some(3000), true, (1, 0)),
            (Some(3001), false, (0, 1)),
            (Some(3001), true, (0, 0)),
        ]
        .into_iter()
        .enumerate()
        {
            let found = Answer {
                is_certain,
                ..answer(id)
            };
            names.record(name.clone(), Ok(found));
            let listed = names.listed();
            let entries = match kind {
                Kind::User => listed.users.of_account(&[3000], &["carl"]),
                Kind::Group => listed.groups.of_account(&[3000], &[]),
            };
            let n_entries = (entries.certain.len(), entries.possible.len());
            assert_eq!(n_entries, expected, "{kind:?}, step {step}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn meaning_that_is_not_confirmed_ends_in_allow_lists() {
    let name = (Kind::Group, "staff".into());
    let mut names = Names::default();
    names.wanted.insert(name.clone());
    names.record(name.clone(), Ok(answer(Some(3000))));
    for expected in [(1, 0), (0, 1)] {
        tokio::time::advance(super::MAX_AGE * 2 / 3).await;
        names.record(name.clone(), Err(nix::Error::EIO));
        names.look_up(Vec::new()).await;
        let entries = names.listed().groups.of_account(&[3000], &[]);
        assert_eq!((entries.certain.len(), entries.possible.len()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn members_of_a_vanished_group_stay_in_deny_lists_until_it_is_back() {
    let name = (Kind::Group, "staff".into());
    let mut names = Names::default();
    names.wanted.insert(name.clone());
    let with = |member: &str| Answer {
        meaning: Meaning::Known(Identity {
            id: 3000,
            members: vec![member.to_owned()],
        }),
        is_certain: true,
    };
    // While the directory is down, bob's local account has none of its groups.
    let of_bob = |names: &Names| {
        let entries = names.listed().groups.of_account(&[], &["Bob"]);
        (entries.certain.len(), entries.possible.len())
    };
    names.record(name.clone(), Ok(with("bob")));
    for _ in 0..3 {
        assert_eq!(of_bob(&names), (0, 1));
        names.record(name.clone(), Ok(answer(None)));
    }
    assert_eq!(of_bob(&names), (0, 1));
    let partial = Answer {
        is_certain: false,
        ..with("ann")
    };
    names.record(name.clone(), Ok(partial));
    assert_eq!(of_bob(&names), (0, 1));
    names.record(name, Ok(with("ann")));
    assert_eq!(of_bob(&names), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn deny_group_holds_after_a_start_during_an_outage() {
    let state = tempfile::tempdir().unwrap();
    let name = (Kind::Group, "staff".into());
    let start = || {
        let stored = StoredMembers::read(state.path(), "");
        let mut names = Names {
            last_members: stored.by_name(),
            ..Names::default()
        };
        names.wanted.insert(name.clone());
        (names, stored)
    };
    let (mut names, mut stored) = start();
    let meaning = Meaning::Known(Identity {
        id: 3000,
        members: vec!["bob".to_owned()],
    });
    names.record(
        name.clone(),
        Ok(Answer {
            meaning,
            is_certain: true,
        }),
    );
    stored.save(&names.last_members);

    let (mut names, _) = start();
    names.record(name.clone(), Ok(answer(None)));
    // The directory may not list all members, so a known outage denies the others, too.
    for (is_down, expected) in [(false, [true, false]), (true, [true, true])] {
        names.is_directory_down = is_down;
        let groups = names.listed().groups;
        let entries = ["bob", "ann"].map(|user| groups.of_account(&[], &[user]));
        assert!(entries.iter().all(|entries| entries.certain.is_empty()));
        assert_eq!(
            entries.map(|entries| !entries.possible.is_empty()),
            expected
        );
    }
}
