//! The table of the metrics of brokers and xpra gateways. docs/reference.md is generated from it.

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::{self, Registry};

macro_rules! metrics {
    ($(#[doc = $help:literal] $variant:ident = $name:literal, $kind:ident, $labels:expr;)+) => {
        /// A metric. Alerts and dashboards depend on its name and its labels.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Metric {
            $(#[doc = $help] $variant,)+
        }

        impl Metric {
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Returns the name, without the suffixes that counters and histograms get.
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }

            pub fn kind(self) -> MetricType {
                match self { $(Self::$variant => MetricType::$kind,)+ }
            }

            pub fn labels(self) -> &'static [&'static str] {
                match self { $(Self::$variant => &$labels,)+ }
            }

            pub fn help(self) -> &'static str {
                match self { $(Self::$variant => $help.trim_start(),)+ }
            }
        }
    };
}

// The encoder adds a full stop to each description.
metrics! {
    /// Client requests, by task and answer
    Requests = "x2gobroker_requests", Counter, ["task", "answer"];
    /// Time taken to answer a request, in seconds
    RequestSeconds = "x2gobroker_request_seconds", Histogram, ["task"];
    /// Servers that were asked for a session and gave none, by reason
    Refusals = "x2gobroker_refusals", Counter, ["reason"];
    /// Users who got a new session because the server with their session was not available
    SecondDesktops = "x2gobroker_second_desktops", Counter, [];
    /// Sessions whose x2goagent or KDrive has crashed or was killed. Each broker counts the crashes of the whole farm
    SessionCrashes = "x2gobroker_session_crashes", Counter, [];
    /// Logins with autologin that got a server but no temporary key, by reason
    LoginsWithoutKey = "x2gobroker_logins_without_key", Counter, ["reason"];
    /// Logins that got an ECDSA key because no RSA key was ready
    EcdsaFallbacks = "x2gobroker_ecdsa_fallbacks", Counter, [];
    /// Size of the farm, in percent of what gossip supports
    GossipPercent = "x2gobroker_gossip_percent", Gauge, [];
    /// 1 if settings or session profiles in the files can't be used; see the log of the broker
    SettingsOld = "x2gobroker_settings_old", Gauge, [];
    /// X2Go servers by state
    Servers = "x2gobroker_servers", Gauge, ["state"];
    /// Running and suspended sessions on live X2Go servers
    Sessions = "x2gobroker_sessions", Gauge, ["node", "state"];
    /// The same by session profile, which is empty if it is unknown
    ProfileSessions = "x2gobroker_profile_sessions", Gauge, ["profile", "state"];
    /// CPU or memory usage of an X2Go server, in percent
    LoadPercent = "x2gobroker_load_percent", Gauge, ["node", "resource"];
    /// 0 if an X2Go server went down unannounced
    ServerUp = "x2gobroker_server_up", Gauge, ["node"];
    /// When an X2Go server was stopped that was not drained and has not come back, as Unix time
    ServerStopSeconds = "x2gobroker_server_stop_seconds", Gauge, ["node"];
    /// 0 if a broker is down
    ReplicaUp = "x2gobroker_replica_up", Gauge, ["node"];
    /// When the certificate of a member expires, as Unix time
    CertificateEndSeconds = "x2gobroker_certificate_end_seconds", Gauge, ["role", "node"];
    /// While this broker cannot reach the CA: when its logins stop, as Unix time
    CaOutageDeadlineSeconds = "x2gobroker_ca_outage_deadline_seconds", Gauge, ["ca"];
    /// 1 for each problem that x2gobrokerctl doctor shows
    Problem = "x2gobroker_problem", Gauge, ["node", "code", "severity"];
    /// 1 for each member, with its version and the commit of its build
    BuildInfo = "x2gobroker_build_info", Gauge, ["role", "node", "version", "commit"];
    /// xpra clients that are connected to a session
    GatewayConnections = "x2gobroker_gateway_connections", Gauge, [];
    /// xpra clients, by the answer of the gateway
    GatewayClients = "x2gobroker_gateway_clients", Counter, ["answer"];
}

/// The response to a scrape. It accepts only metrics from the table.
#[derive(Debug, Default)]
pub struct Exposition(Registry);

impl Exposition {
    #[expect(clippy::disallowed_methods, reason = "the metric is in the table")]
    pub fn add(&mut self, metric: Metric, values: impl registry::Metric) {
        self.0.register(metric.name(), metric.help(), values);
    }

    /// Returns the text format of OpenMetrics.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        // Writing to a String can't fail.
        let _ = encode(&mut text, &self.0);
        text
    }
}
