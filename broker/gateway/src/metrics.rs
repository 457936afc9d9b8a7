//! The metrics of the gateway. They contain no names.

use broker::telemetry::metrics::{Exposition, Metric};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::connections::Connections;

/// Counts clients by the gateway's answer. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Answers(Family<[(&'static str, &'static str); 1], Counter>);

impl Answers {
    pub(crate) fn add(&self, answer: &'static str) {
        self.0.get_or_create(&[("answer", answer)]).inc();
    }
}

/// Returns all metrics in the text format of OpenMetrics.
pub(crate) fn text(connections: &Connections, answers: &Answers) -> String {
    let mut exposition = Exposition::default();
    let n_open = i64::try_from(connections.all().len()).unwrap_or(i64::MAX);
    exposition.add(Metric::GatewayConnections, ConstGauge::new(n_open));
    exposition.add(Metric::GatewayClients, answers.0.clone());
    exposition.to_text()
}

#[cfg(test)]
mod tests {
    use super::{Answers, text};
    use crate::connections::Connections;
    use crate::connections::tests::connection;

    #[test]
    fn metrics_count_clients() {
        let (connections, answers) = (Connections::default(), Answers::default());
        let _alice = connections.add(connection("alice"));
        answers.add("connected");
        answers.add("authentication failed");
        let text = text(&connections, &answers);
        for line in [
            "x2gobroker_gateway_connections 1",
            "x2gobroker_gateway_clients_total{answer=\"authentication failed\"} 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
