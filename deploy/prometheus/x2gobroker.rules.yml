# Alert rules for Prometheus. They need the metrics of the brokers, see [status] in x2gobroker.conf(5):
#
#   scrape_configs:
#     - job_name: x2gobroker
#       static_configs: [{ targets: ["broker1:7466", "broker2:7466"] }]
#
# The annotations name the commands that show more.
groups:
  - name: x2gobroker
    rules:
      - alert: X2GoServerDown
        expr: max by (node) (x2gobroker_server_up) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: X2Go server {{ $labels.node }} went down without notice
          description: x2gobrokerctl sessions --server {{ $labels.node }}

      # A restart takes minutes. The alert ends after a week, when the brokers forget the server.
      - alert: X2GoServerStopped
        expr: >-
          time() - max by (node) (x2gobroker_server_stop_seconds) > 3600
          unless on (node) x2gobroker_server_up == 1
        labels: { severity: warning }
        annotations:
          summary: X2Go server {{ $labels.node }} was stopped and has not come back
          description: x2gobrokerctl status {{ $labels.node }}

      - alert: X2GoReplicaDown
        expr: max by (node) (x2gobroker_replica_up) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The broker on {{ $labels.node }} is down; clients use the others
          description: x2gobrokerctl status

      # The others forget a broker ten minutes after its end, and report nothing if all are down.
      - alert: X2GoReplicaWithoutMetrics
        expr: up{job="x2gobroker"} == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Prometheus gets no metrics from {{ $labels.instance }}
          description: systemctl status x2gobroker-daemon

      - alert: X2GoOldSettings
        expr: max by (instance) (x2gobroker_settings_old) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Settings or session profiles in the files of {{ $labels.instance }} can't be used
          description: x2gobrokerctl status, or x2gobrokerctl check-config on this host

      - alert: X2GoUsersGetNoServer
        expr: sum by (instance) (increase(x2gobroker_requests_total{answer="no server"}[5m])) > 0
        labels: { severity: critical }
        annotations:
          summary: Users found no X2Go server through {{ $labels.instance }}
          description: x2gobrokerctl events

      - alert: X2GoUsersWaitForTheirServer
        expr: sum by (instance) (increase(x2gobroker_requests_total{answer="try again"}[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: Users could not resume their desktops through {{ $labels.instance }}
          description: x2gobrokerctl events

      - alert: X2GoCertificateExpires
        expr: max by (role, node) (x2gobroker_certificate_end_seconds) - time() < 2 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The certificate of {{ $labels.node }} ({{ $labels.role }}) was not renewed
          description: systemctl status x2gobroker-renew

      - alert: X2GoCaUnreachable
        expr: min by (ca) (x2gobroker_ca_outage_deadline_seconds)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The CA at {{ $labels.ca }} can't be reached; logins at a broker stop at {{ $value | humanizeTimestamp }}
          description: "Start x2gobroker-ca there. If its host is lost, run on the broker with the spare: x2gobrokerctl promote"

      # Servers that are down, and a CA that is, have alerts of their own.
      - alert: X2GoProblem
        expr: >-
          max by (node, code) (x2gobroker_problem)
          unless on (node) max by (node) (x2gobroker_server_up) == 0
          unless on (code) (x2gobroker_problem{code="ca-unreachable"} and on () x2gobroker_ca_outage_deadline_seconds)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has a problem: {{ $labels.code }}"
          description: x2gobrokerctl doctor
