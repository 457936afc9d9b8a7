# Tests of the alert rules: promtool test rules x2gobroker.test.yml
rule_files: [x2gobroker.rules.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      # One broker still sees s1. Nobody sees s2.
      - series: x2gobroker_server_up{node="s1", instance="broker1"}
        values: 0x10
      - series: x2gobroker_server_up{node="s1", instance="broker2"}
        values: 1x10
      - series: x2gobroker_server_up{node="s2", instance="broker1"}
        values: 1 1 0x8
      - series: x2gobroker_server_up{node="s2", instance="broker2"}
        values: 1 1 0x8
      - series: x2gobroker_replica_up{node="broker2", instance="broker1"}
        values: 0x10
      - series: x2gobroker_requests_total{task="selectsession", answer="no server", instance="broker1"}
        values: 0 0 3x8
      - series: x2gobroker_requests_total{task="selectsession", answer="granted", instance="broker2"}
        values: 0+9x10
      - series: x2gobroker_requests_total{task="selectsession", answer="try again", instance="broker2"}
        values: 0 0 1x8
      - series: up{job="x2gobroker", instance="broker1"}
        values: 1x10
      - series: up{job="x2gobroker", instance="broker2"}
        values: 0x10
    alert_rule_test:
      - alertname: X2GoServerDown
        eval_time: 2m
        exp_alerts: []
      - alertname: X2GoServerDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: critical, node: s2 }
            exp_annotations:
              summary: X2Go server s2 went down without notice
              description: x2gobrokerctl sessions --server s2
      - alertname: X2GoReplicaDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: warning, node: broker2 }
            exp_annotations:
              summary: The broker on broker2 is down; clients use the others
              description: x2gobrokerctl status
      - alertname: X2GoReplicaWithoutMetrics
        eval_time: 4m
        exp_alerts: []
      - alertname: X2GoReplicaWithoutMetrics
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical, job: x2gobroker, instance: broker2 }
            exp_annotations:
              summary: Prometheus gets no metrics from broker2
              description: systemctl status x2gobroker-daemon
      - alertname: X2GoUsersWaitForTheirServer
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: warning, instance: broker2 }
            exp_annotations:
              summary: Users could not resume their desktops through broker2
              description: x2gobrokerctl events
      - alertname: X2GoUsersGetNoServer
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: critical, instance: broker1 }
            exp_annotations:
              summary: Users found no X2Go server through broker1
              description: x2gobrokerctl events
  - interval: 1m
    input_series:
      # Both were stopped at the start. s2 has come back, as one broker knows.
      - series: x2gobroker_server_stop_seconds{node="s1", instance="broker1"}
        values: 1x90
      - series: x2gobroker_server_stop_seconds{node="s2", instance="broker1"}
        values: 1x90
      - series: x2gobroker_server_up{node="s2", instance="broker2"}
        values: 1x90
    alert_rule_test:
      - alertname: X2GoServerStopped
        eval_time: 59m
        exp_alerts: []
      - alertname: X2GoServerStopped
        eval_time: 62m
        exp_alerts:
          - exp_labels: { severity: warning, node: s1 }
            exp_annotations:
              summary: X2Go server s1 was stopped and has not come back
              description: x2gobrokerctl status s1
  - interval: 1m
    input_series:
      - series: x2gobroker_certificate_end_seconds{role="agent", node="s1", instance="broker1"}
        values: 180000x360
      - series: x2gobroker_certificate_end_seconds{role="agent", node="s2", instance="broker1"}
        values: 999999x360
    alert_rule_test:
      - alertname: X2GoCertificateExpires
        eval_time: 1h
        exp_alerts: []
      - alertname: X2GoCertificateExpires
        eval_time: 5h
        exp_alerts:
          - exp_labels: { severity: warning, role: agent, node: s1 }
            exp_annotations:
              summary: The certificate of s1 (agent) was not renewed
              description: systemctl status x2gobroker-renew
  - interval: 1m
    input_series:
      # s2 is down, which has an alert of its own. The problem of s3 ends soon.
      - series: x2gobroker_problem{node="s1", code="sessions-unreadable", severity="error", instance="broker1"}
        values: 1x10
      - series: x2gobroker_problem{node="s1", code="sessions-unreadable", severity="error", instance="broker2"}
        values: 1x10
      - series: x2gobroker_problem{node="s2", code="port-closed", severity="error", instance="broker1"}
        values: 1x10
      - series: x2gobroker_server_up{node="s2", instance="broker1"}
        values: 0x10
      - series: x2gobroker_problem{node="s3", code="port-closed", severity="error", instance="broker1"}
        values: 1 1 1 _x7
    alert_rule_test:
      - alertname: X2GoProblem
        eval_time: 4m
        exp_alerts: []
      - alertname: X2GoProblem
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, node: s1, code: sessions-unreadable }
            exp_annotations:
              summary: "s1 has a problem: sessions-unreadable"
              description: x2gobrokerctl doctor
  - interval: 1m
    input_series:
      - series: x2gobroker_ca_outage_deadline_seconds{ca="broker1:7467", instance="broker2"}
        values: 1728000x10
      - series: x2gobroker_problem{node="s1", code="ca-unreachable", severity="warning", instance="broker2"}
        values: 1x10
    alert_rule_test:
      - alertname: X2GoProblem
        eval_time: 8m
        exp_alerts: []
      - alertname: X2GoCaUnreachable
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: critical, ca: "broker1:7467" }
            exp_annotations:
              summary: The CA at broker1:7467 can't be reached; logins at a broker stop at 1970-01-21 00:00:00 +0000 UTC
              description: "Start x2gobroker-ca there. If its host is lost, run on the broker with the spare: x2gobrokerctl promote"
