//! Tests of the record format, and of a writer whose disk is full.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::Ordering;

use serde_json::Value;

use super::{Audit, AuditTarget, AuditWriter, Field, MAX_QUEUED, Record};
use crate::auth::testing::Farm;
use crate::auth::{Credentials, WhyDenied};
use proto::Secret;

const DESK: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 77, 0, 20));

fn audit(target: AuditTarget) -> (Audit, AuditWriter) {
    let farm = Farm::new("office");
    Audit::new(target, "broker1", farm.clock, None)
}

fn record(user: &str) -> Record {
    crate::telemetry::typed_names::confirm("alice");
    let credentials = Credentials {
        user: user.to_owned(),
        password: Secret::new("pl4nted".to_owned()),
        login: String::new(),
        authid: Secret::new("pl4nted".to_owned()),
        person: None,
    };
    Record::of("authentication", "", &credentials, DESK.into())
}

/// Returns the queued records as JSON.
fn queued(writer: &mut AuditWriter) -> Vec<Value> {
    let mut lines = Vec::new();
    while let Ok(line) = writer.queued.try_recv() {
        assert!(line.bytes().all(|b| (b' '..=b'~').contains(&b)), "{line}");
        assert!(!line.contains("pl4nted"), "{line}");
        lines.push(serde_json::from_str(&line).unwrap());
    }
    lines
}

#[test]
fn fields_have_a_fixed_order() {
    let (audit, mut writer) = audit(AuditTarget::Log);
    audit.take(record("alice").denied(WhyDenied::Password));
    assert_eq!(
        writer.queued.try_recv().unwrap(),
        r#"{"answer":"denied","broker":"","client":"10.77.0.20","login":null,"record":"authentication","replica":"broker1","time":"2026-11-22T07:30:00.000Z","user":"alice","why":"user or password is wrong, or the account is closed"}"#
    );
}

#[test]
fn released_records_are_written_the_same_way() {
    let log = concat!(
        include_str!("../../../../tests/data/released/a9e8612/broker-state/audit.log"),
        include_str!("../../../../tests/data/released/94f91527/broker-state/audit.log"),
    );
    let farm = Farm::new("office");
    for line in log.lines().filter(|line| !line.is_empty()) {
        let fields: BTreeMap<&'static str, Value> = serde_json::from_str(line).unwrap();
        let mut record = Record::new("", "", DESK.into());
        for (key, value) in fields.iter().rev() {
            let field = Field::ALL.iter().find(|field| field.key() == *key);
            record = record.with(*field.unwrap(), value.clone());
        }
        let expected = line.replace(fields["time"].as_str().unwrap(), "2026-11-22T07:30:00.000Z");
        let replica = fields["replica"].as_str().unwrap();
        assert_eq!(record.into_line(replica, &farm.clock), expected);
    }
}

#[test]
fn record_is_one_line_of_printable_ascii() {
    let (audit, mut writer) = audit(AuditTarget::Log);
    let hostile = "x\n{\"record\":\"decision\"}\r\u{1b}[2J\u{7f}\u{9b}\u{2028}\u{202e}ä𝄞\"\\";
    let long = "y".repeat(100_000);
    audit.take(
        record(hostile)
            .with(Field::Profile, hostile)
            .with(Field::Why, long),
    );
    audit.take(record("alice").denied(WhyDenied::Password));
    let found = queued(&mut writer);
    assert_eq!(found.len(), 2);
    assert_eq!(found[0]["profile"], hostile);
    assert_eq!(found[0]["user"], Value::Null);
    assert_eq!(found[0]["why"].as_str().unwrap().chars().count(), 257);
    let expected = serde_json::json!({
        "record": "authentication", "time": "2026-11-22T07:30:00.000Z", "replica": "broker1",
        "broker": "", "client": "10.77.0.20", "user": "alice", "login": null,
        "answer": "denied",
        "why": "user or password is wrong, or the account is closed",
    });
    assert_eq!(found[1], expected);
}

#[tokio::test]
async fn records_are_appended_to_a_file_that_is_not_world_readable() {
    use std::os::unix::fs::PermissionsExt as _;
    let here = tempfile::tempdir().unwrap();
    let path = here.path().join("audit.log");
    let (audit, mut writer) = audit(AuditTarget::File(path.clone()));
    for name in ["alice", "bob"] {
        audit.take(record(name));
        let line = writer.queued.recv().await.unwrap();
        writer.write(vec![line]).await;
    }
    let text = std::fs::read_to_string(&path).unwrap();
    assert_eq!(text.lines().count(), 2, "{text}");
    assert!(text.ends_with('\n'));
    let mode = std::fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o640);
}

#[tokio::test]
async fn without_records_nothing_is_written() {
    let here = tempfile::tempdir().unwrap();
    let path = here.path().join("audit.log");
    let (_audit, mut writer) = audit(AuditTarget::File(path.clone()));
    writer.write(Vec::new()).await;
    assert!(!path.exists());
}

/// Every write to /dev/full fails as on a full disk; see full(4).
#[tokio::test]
async fn lost_records_are_counted_and_reported_later() {
    let (audit, mut writer) = audit(AuditTarget::File("/dev/full".into()));
    for _ in 0..3 {
        audit.take(record("alice"));
        let line = writer.queued.recv().await.unwrap();
        writer.write(vec![line]).await;
    }
    assert_eq!(writer.n_lost.load(Ordering::Relaxed), 3);
    let here = tempfile::tempdir().unwrap();
    let path = here.path().join("audit.log");
    writer.target = AuditTarget::File(path.clone());
    writer.write(vec!["{}".to_owned()]).await;
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(text.contains(r#""n_records":3"#), "{text}");
    assert_eq!(writer.n_lost.load(Ordering::Relaxed), 0);
}

#[test]
fn blocked_writer_does_not_delay_requests() {
    let (audit, writer) = audit(AuditTarget::File(Path::new("/nowhere/at/all").into()));
    for _ in 0..MAX_QUEUED + 5 {
        audit.take(record("alice"));
    }
    assert_eq!(writer.n_lost.load(Ordering::Relaxed), 5);
}
