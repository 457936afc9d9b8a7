//! Requests with passwords and AUTHIDs.

use std::sync::atomic::{AtomicBool, Ordering};

use tests::config::Setting;
use tests::lab::{Call, HostName, password};

use crate::site::LabSite;

/// The setting with which wrong passwords and AUTHIDs have a status of their own.
pub(crate) const REFUSAL: Setting<'_> = ("http", "refusal", "401");

/// What a replica logs when a client sends an AUTHID again.
pub(crate) const USED_BEFORE: &str = "the AUTHID was used before";

/// A field of a form.
pub(crate) type Field<'a> = (&'a str, &'a str);

/// Returns the form of a `listsessions` request.
pub(crate) fn list<'a>(user: &'a str, password: &'a str, authid: &'a str) -> Vec<Field<'a>> {
    vec![
        ("task", "listsessions"),
        ("user", user),
        ("password", password),
        ("authid", authid),
    ]
}

/// Returns the form of a `selectsession` request for the profile `farm`.
pub(crate) fn select<'a>(user: &'a str, authid: &'a str) -> Vec<Field<'a>> {
    vec![
        ("task", "selectsession"),
        ("sid", "farm"),
        ("user", user),
        ("login", user),
        ("password", ""),
        ("authid", authid),
    ]
}

/// Logs a user in with their password, and returns the AUTHID.
pub(crate) fn log_in(site: &LabSite, broker: HostName, user: &str) -> String {
    granted(&site.ask(broker, &list(user, &password(user), ""))).unwrap()
}

/// Returns the AUTHID of an answer that grants access.
pub(crate) fn granted(call: &Call) -> Result<String, String> {
    let answer = call.answer.as_ref().map_err(Clone::clone)?;
    let authid = answer.authid.clone().filter(|_| answer.granted);
    authid.ok_or_else(|| format!("{} {}", answer.status, answer.text))
}

/// Returns the HTTP status of an answer, or 0 if there was none.
pub(crate) fn status(call: &Call) -> u16 {
    call.answer.as_ref().map_or(0, |answer| answer.status)
}

/// Gives the farm users from 1 to `last` the password `pw-USER` on all broker hosts.
pub(crate) fn give_passwords(site: &LabSite, last: u32) {
    let script = format!(
        "perl -e 'for (1..{last}) {{ my $u = sprintf(\"user%03d\", $_); \
         print \"$u:\", crypt(\"pw-$u\", q($6$rounds=1000$thelab$)), \"\\n\" }}' | chpasswd -e"
    );
    for broker in site.lab.brokers() {
        site.script(broker, &script);
    }
}

/// A flag that tells scoped threads to stop.
#[derive(Debug, Default)]
pub(crate) struct StopFlag(AtomicBool);

/// Sets the flag when dropped, so that threads also stop if the test panics.
#[derive(Debug)]
pub(crate) struct StopGuard<'a>(&'a StopFlag);

impl StopFlag {
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn guard(&self) -> StopGuard<'_> {
        StopGuard(self)
    }
}

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.0.store(true, Ordering::Relaxed);
    }
}
