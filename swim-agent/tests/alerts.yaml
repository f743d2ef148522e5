# For `promtool test rules`. All is well for ten minutes, and then everything goes wrong.
rule_files: [../dist/alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - { series: 'swim_members{status="failed"}', values: 0x10 2+2x10 }
      - { series: 'swim_members{status="alive"}', values: 0x10 2+2x10 }
      - { series: 'swim_health_score', values: 0x10 2+2x10 }
      - { series: 'swim_paths_degraded', values: 0x10 2+2x10 }
      - { series: 'swim_path_faults_total{fault="cut"}', values: 0x10 2+2x10 }
      - { series: 'swim_news_congestions_total', values: 0x10 2+2x10 }
      - { series: 'swim_datagrams_dropped_total', values: 0x10 2+2x10 }
      - { series: 'swim_over_limit_total', values: 0x10 2+2x10 }
      - { series: 'swim_socket_errors_total{what="receive_dropped"}', values: 0x10 2+2x10 }
      - { series: 'swim_foreign_clusters_total', values: 0x10 2+2x10 }
      - { series: 'swim_user_events_total{outcome="missed"}', values: 0x10 2+2x10 }
      - { series: 'swim_tls_refusals_total', values: 0x10 2+2x10 }
      - { series: 'swim_tls_reload_errors_total', values: 0x10 2+2x10 }
      - { series: 'swim_members{status="alive",instance="other"}', values: 0x21 }
      - { series: swim_tls_certificate_expiry_seconds, values: 700000x10 600000x10 }
      - { series: 'swim_user_events_total{outcome="heard"}', values: 0+100x21 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 10m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="SwimMemberFailed"}', value: 1 }
          - { labels: '{alertname="SwimClusterSplit"}', value: 1 }
          - { labels: '{alertname="SwimDegraded"}', value: 1 }
          - { labels: '{alertname="SwimPathDegraded"}', value: 1 }
          - { labels: '{alertname="SwimPathCut"}', value: 1 }
          - { labels: '{alertname="SwimCongested"}', value: 1 }
          - { labels: '{alertname="SwimPacketsRejected"}', value: 1 }
          - { labels: '{alertname="SwimOverLimit"}', value: 1 }
          - { labels: '{alertname="SwimSocketOverflow"}', value: 1 }
          - { labels: '{alertname="SwimForeignCluster"}', value: 1 }
          - { labels: '{alertname="SwimEventsLost"}', value: 1 }
          - { labels: '{alertname="SwimTlsRefused"}', value: 1 }
          - { labels: '{alertname="SwimTlsReloadFails"}', value: 1 }
          - { labels: '{alertname="SwimTlsExpiring"}', value: 1 }
