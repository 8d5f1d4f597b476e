# Alerts for the metrics of `trivet metrics`. Give each system a scrape job whose name contains "trivet".
# A system can have several exporters and proxies, so the loss of one does not mean that it has none.
groups:
  - name: trivet
    rules:
      - alert: TrivetExporterDown
        # The value is the number of the job's exporters that still answer.
        expr: (up{job=~".*trivet.*"} == 0) + on (job) group_left () sum by (job) (up)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} does not answer. Check its host and `trivet metrics`.
            {{ if gt $value 0.0 }}Exporters of the job {{ $labels.job }} that still report: {{ $value }}.
            {{- else }}The job {{ $labels.job }} has no exporter left, so none of its other alerts can fire.{{ end }}
      - alert: TrivetMetricsMissing
        expr: absent(trivet_node_up) unless on () max(up{job=~".*trivet.*"}) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no metrics of Trivet. Check its scrape targets.
      # These two have the labels `rule` and `severity` of the metric. A failover or a restart ends before they fire.
      - alert: TrivetCritical
        expr: trivet_problems{severity="critical"} > 0
        for: 1m
        annotations:
          summary: "{{ $labels.rule }} in the cluster of {{ $labels.instance }}. Run `trivet cluster check`."
      - alert: TrivetWarning
        expr: trivet_problems{severity="warning"} > 0
        for: 5m
        annotations:
          summary: "{{ $labels.rule }} in the cluster of {{ $labels.instance }}. Run `trivet cluster check`."
      # Under load, only some samples can prove a difference, so TrivetCritical may never see it for a whole minute.
      - alert: TrivetCopiesDiffer
        expr: sum_over_time(trivet_problems{rule="copies-differ"}[15m]) >= 3
        annotations:
          summary: "A replica in the cluster of {{ $labels.instance }} differs from its primary. Run `trivet cluster check --data`."
      - alert: TrivetNodeRestarts
        expr: resets(trivet_uptime_seconds[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} restarts repeatedly. Read its log, and check its memory limit."
      - alert: TrivetFrequentFailovers
        expr: changes(trivet_node_role{role="primary"}[30m]) >= 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} changes its role repeatedly. Check the network and the timeouts."
      - alert: TrivetSlowDisk
        expr: increase(trivet_aof_delayed_syncs_total[10m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} cannot sync its append-only file every second. Check its disk."
      - alert: TrivetConnectionsRejected
        expr: increase(trivet_rejected_connections_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} rejects connections. Look at CLIENT LIST, or raise maxclients."
      - alert: TrivetProxyDown
        expr: trivet_proxy_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The proxy {{ $labels.proxy }} does not answer. Start it again: applications without another proxy have no store."
      - alert: TrivetProxyBlind
        expr: trivet_proxy_answering_sentinels == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No sentinel answers the proxy {{ $labels.proxy }}, so it cannot follow a failover. PROXY INFO has the reason."
      - alert: TrivetProxyLostSentinels
        expr: 0 < trivet_proxy_answering_sentinels < trivet_proxy_known_sentinels
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value }} of its sentinels answer the proxy {{ $labels.proxy }}. PROXY INFO has the reason."
      - alert: TrivetProxyGaveUp
        expr: >-
          increase(trivet_proxy_unknown_outcomes_total[5m]) > 0 or increase(trivet_proxy_hold_timeouts_total[5m]) > 0
          or increase(trivet_proxy_lost_subscriptions_total[5m]) > 0 or increase(trivet_proxy_lost_watches_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The proxy {{ $labels.proxy }} could not hide a fault from its clients. Its log has the reason."
