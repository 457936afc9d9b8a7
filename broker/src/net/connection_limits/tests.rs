//! Tests of the connection limits.

use std::time::Duration;

use super::{ALL, ConnectionLimits, ConnectionPermit};

fn connect(limits: &ConnectionLimits, address: &str) -> ConnectionPermit {
    try_connect(limits, address).unwrap()
}

fn try_connect(limits: &ConnectionLimits, address: &str) -> Option<ConnectionPermit> {
    limits.admit(Some(address.parse().unwrap()))
}

fn is_replaced(permit: &ConnectionPermit) -> bool {
    permit.0.counted.replaced.is_cancelled()
}

#[test]
fn one_client_can_not_use_all_connections() {
    let limits = ConnectionLimits::new(10, 2);
    let first = connect(&limits, "10.0.0.1");
    let second = connect(&limits, "::ffff:10.0.0.1");
    let requests = (first.process(), second.process());
    assert!(try_connect(&limits, "10.0.0.1").is_none());
    let other = connect(&limits, "10.0.0.2");
    drop((requests, first));
    let third = connect(&limits, "10.0.0.1");
    assert!(![&second, &other, &third].into_iter().any(is_replaced));
}

#[test]
fn desktops_leave_room_for_their_neighbours_but_count_in_total() {
    let limits = ConnectionLimits::new(10, 2);
    let open_desktop = |_| {
        let permit = connect(&limits, "10.0.0.1");
        let processing = permit.process();
        permit.exempt_from_client_limit();
        processing
    };
    let desktops: Vec<_> = (0..5).map(open_desktop).collect();
    assert_eq!(limits.lock().n_processing(), 5);
    drop(desktops);
    assert!(limits.lock().counts.is_empty());
}

#[test]
fn ipv6_networks_are_limited_by_their_size() {
    let limits = ConnectionLimits::new(100, 2);
    let mut processing = Vec::new();
    let mut n_admitted = |networks: &[&str]| {
        let open = |network| {
            let permits = (1..10).map_while(|n| try_connect(&limits, &format!("{network}:{n}")));
            // A permit that is not processing would be replaced.
            let requests = permits.map(|permit| permit.process());
            requests.collect::<Vec<_>>()
        };
        let requests: Vec<_> = networks.iter().flat_map(open).collect();
        let n = requests.len();
        processing.extend(requests);
        n
    };
    // One /64 network; the rest of its /56 network; the rest of the /48 network; another one.
    assert_eq!(n_admitted(&["2001:db8:1:1:"]), 2);
    assert_eq!(n_admitted(&["2001:db8:1:2:", "2001:db8:1:3:"]), 2);
    assert_eq!(
        n_admitted(&["2001:db8:1:101:", "2001:db8:1:201:", "2001:db8:1:301:"]),
        4
    );
    assert_eq!(n_admitted(&["2001:db8:2:1:"]), 2);
}

#[test]
fn connection_without_a_complete_request_is_replaced_first() {
    let limits = ConnectionLimits::new(4, 4);
    let idle = connect(&limits, "10.0.0.1");
    drop(idle.process());
    let busy = connect(&limits, "10.0.0.2");
    let _request = busy.process();
    let (slow, silent) = (connect(&limits, "10.0.0.3"), connect(&limits, "10.0.0.4"));
    let mut opened = Vec::new();
    for expected in [&slow, &silent] {
        assert!(!is_replaced(expected));
        let permit = connect(&limits, "10.0.0.5");
        assert!(is_replaced(expected));
        opened.push((permit.process(), permit));
    }
    // Next is the connection whose request has ended. A connection is never replaced while it
    // processes a request.
    assert!(!is_replaced(&idle));
    let last = connect(&limits, "10.0.0.6");
    assert!(is_replaced(&idle) && !is_replaced(&busy));
    // A request that completes too late changes nothing.
    drop((idle.process(), slow.process()));
    assert_eq!(limits.lock().count(&ALL), 4);
    drop((idle, slow, silent, last));
    assert_eq!(limits.lock().count(&ALL), 3);
}

#[test]
fn slow_connections_with_an_earlier_request_leave_new_ones_time_for_theirs() {
    for (max_total, max_per_client) in [(100, 1000), (1000, 100)] {
        let limits = ConnectionLimits::new(max_total, max_per_client);
        let open = |n| Vec::from_iter((0..n).map(|_| connect(&limits, "10.0.0.1")));
        let slow = open(100);
        for permit in &slow {
            drop(permit.process());
        }
        let user = connect(&limits, "10.0.0.1");
        let _later = open(49);
        assert!(!is_replaced(&user));
        assert_eq!(slow.iter().filter(|it| is_replaced(it)).count(), 50);
        let _last = open(1);
        assert!(is_replaced(&user));
    }
}

#[tokio::test(start_paused = true)]
async fn new_connections_wait_while_all_process_requests() {
    let limits = ConnectionLimits::new(1, 1);
    let request = connect(&limits, "10.0.0.1").process();
    let mut room = std::pin::pin!(limits.wait_for_room());
    let early = tokio::time::timeout(Duration::from_secs(1), &mut room).await;
    assert!(early.is_err());
    drop(request);
    room.await;
}

#[test]
fn closed_connections_release_their_permits() {
    let limits = ConnectionLimits::new(1, 1);
    for _ in 0..3 {
        let permit = connect(&limits, "2001:db8::1");
        let request = permit.process();
        drop(permit);
        drop(request);
    }
    let open = limits.lock();
    assert!(open.counts.is_empty() && open.waiting.is_empty());
}
