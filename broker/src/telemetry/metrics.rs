//! Counters of requests, and of servers that accepted no session, for Prometheus.

mod table;

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

pub use table::{Exposition, Metric};

/// Counts requests by task and answer, and measures their duration. Cheap to clone.
#[derive(Clone, Debug)]
pub struct RequestMetrics {
    answers: Family<[Label; 2], Counter>,
    seconds: Family<[Label; 1], Histogram, fn() -> Histogram>,
    refusals: Family<[Label; 1], Counter>,
    second_desktops: Counter,
    logins_without_key: Family<[Label; 1], Counter>,
    ecdsa_fallbacks: Counter,
}

/// The labels for logins that got no temporary key.
pub(crate) const NO_KEY_REASONS: [&str; 3] = ["no key pair", "not installed", "no agent"];

type Label = (&'static str, &'static str);

impl Default for RequestMetrics {
    fn default() -> Self {
        let answers = Family::<[Label; 2], Counter>::default();
        // Prometheus sees no increase if a counter appears with its first event, and the alert about
        // users without a server would miss it.
        let no_server = [("task", "selectsession"), ("answer", "no server")];
        answers.get_or_create(&no_server).inc_by(0);
        let logins_without_key = Family::<[Label; 1], Counter>::default();
        for why in NO_KEY_REASONS {
            logins_without_key
                .get_or_create(&[("reason", why)])
                .inc_by(0);
        }
        Self {
            answers,
            logins_without_key,
            ecdsa_fallbacks: Counter::default(),
            refusals: Family::default(),
            second_desktops: Counter::default(),
            // From 1 ms to 16 s: the fastest answers, and a session that is taken over.
            seconds: Family::new_with_constructor(|| {
                Histogram::new(exponential_buckets(0.001, 2.0, 15))
            }),
        }
    }
}

impl RequestMetrics {
    /// Counts an answered request.
    pub(crate) fn add(&self, task: &'static str, answer: &'static str, took: Duration) {
        let labels = [("task", task), ("answer", answer)];
        self.answers.get_or_create(&labels).inc();
        self.seconds
            .get_or_create(&[("task", task)])
            .observe(took.as_secs_f64());
    }

    /// Counts a server that did not accept a session.
    pub(crate) fn refused(&self, reason: &'static str) {
        self.refusals.get_or_create(&[("reason", reason)]).inc();
    }

    /// Counts a user who was sent to another server than the one with the user's session.
    pub(crate) fn second_desktop(&self) {
        self.second_desktops.inc();
    }

    /// Counts a login with autologin that got a server, but no key.
    pub(crate) fn login_without_key(&self, reason: &'static str) {
        self.logins_without_key
            .get_or_create(&[("reason", reason)])
            .inc();
    }

    /// Counts a login that got an ECDSA key because no RSA key was ready.
    pub(crate) fn ecdsa_fallback(&self) {
        self.ecdsa_fallbacks.inc();
    }

    pub(crate) fn add_to(&self, exposition: &mut Exposition) {
        exposition.add(Metric::Requests, self.answers.clone());
        exposition.add(Metric::RequestSeconds, self.seconds.clone());
        exposition.add(Metric::Refusals, self.refusals.clone());
        exposition.add(Metric::SecondDesktops, self.second_desktops.clone());
        exposition.add(Metric::LoginsWithoutKey, self.logins_without_key.clone());
        exposition.add(Metric::EcdsaFallbacks, self.ecdsa_fallbacks.clone());
    }
}
