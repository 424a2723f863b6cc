# promtool test rules deploy/prometheus/alerts.test.yml
#
# First fleets as a whole, and all alerts that they have; then each alert by itself: when it is quiet, when it fires, its text.
rule_files: [alerts.yml]
evaluation_interval: 10s

tests:
  - name: a fleet that is well has no alert, not even one that waits
    interval: 10s
    input_series:
      - { series: 'up{job="weir",fleet="eu",instance="a"}', values: "1x180" }
      - { series: 'up{job="weir",fleet="eu",instance="b"}', values: "1x180" }
      - { series: 'weir_is_leader{fleet="eu",instance="a"}', values: "1x180" }
      - { series: 'weir_is_leader{fleet="eu",instance="b"}', values: "0x180" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="a"}', values: "1x180" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="b"}', values: "1x180" }
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="eu",instance="a"}', values: "1.9x180" }
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="eu",instance="b"}', values: "1.6x180" }
      - { series: 'weir_floor_falls_total{fleet="eu",instance="a"}', values: "3x180" }
      - { series: 'weir_nodes_on_floor{limit="web",fleet="eu",instance="a"}', values: "0x180" }
      - { series: 'weir_promise_excess_ratio{limit="web",fleet="eu",instance="a"}', values: "0x180" }
      - { series: 'weir_xdp_attached{iface="eth0",mode="native",fleet="eu",instance="a"}', values: "1x180" }
      - { series: 'weir_xdp_attached{iface="eth0",mode="tc",fleet="eu",instance="b"}', values: "1x180" }
      - { series: 'weir_unprotected_interfaces{fleet="eu",instance="a"}', values: "0x180" }
      - { series: 'weir_unprotected_interfaces{fleet="eu",instance="b"}', values: "0x180" }
      - { series: 'weir_packets_total{limit="",verdict="dropped",reason="internal",fleet="eu",instance="a"}', values: "0x180" }
      - { series: 'weir_packets_total{limit="web",verdict="dropped",reason="over_limit",fleet="eu",instance="a"}', values: "0+900x180" }
      - { series: 'weir_packets_total{limit="web",verdict="dropped",reason="contended",fleet="eu",instance="a"}', values: "4x180" }
      - { series: 'weir_packets_total{limit="web",verdict="passed",reason="failed_open",fleet="eu",instance="a"}', values: "0x180" }
      - { series: 'weir_table_pressure_total{limit="web",fleet="eu",instance="a"}', values: "0x180" }
      - { series: 'weir_table_load_ratio{fleet="eu",instance="a"}', values: "0.2x180" }
      - { series: 'weir_tick_duration_seconds_bucket{fleet="eu",instance="a",le="0.025"}', values: "0+100x180" }
      - { series: 'weir_tick_duration_seconds_bucket{fleet="eu",instance="a",le="0.05"}', values: "0+100x180" }
      - { series: 'weir_tick_duration_seconds_bucket{fleet="eu",instance="a",le="+Inf"}', values: "0+100x180" }
    promql_expr_test:
      - { expr: count(ALERTS) or vector(0), eval_time: 1m, exp_samples: [{ labels: "{}", value: 0 }] }
      - { expr: count(ALERTS) or vector(0), eval_time: 29m, exp_samples: [{ labels: "{}", value: 0 }] }

  - name: all hosts are down, so that only their silence is known
    interval: 10s
    input_series:
      - { series: 'up{job="weir",fleet="eu",instance="a"}', values: "1x5 0x30" }
      - { series: 'up{job="weir",fleet="eu",instance="b"}', values: "1x5 0x30" }
      - { series: 'up{job="weir",fleet="eu",instance="c"}', values: "1x5 0x30" }
      - { series: 'weir_is_leader{fleet="eu",instance="a"}', values: "1x5 stale" }
      - { series: 'weir_is_leader{fleet="eu",instance="b"}', values: "0x5 stale" }
      - { series: 'weir_is_leader{fleet="eu",instance="c"}', values: "0x5 stale" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="a"}', values: "1x5 stale" }
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="eu",instance="a"}', values: "2x5 stale" }
      - { series: 'weir_nodes_on_floor{limit="web",fleet="eu",instance="a"}', values: "0x5 stale" }
      - { series: 'weir_promise_excess_ratio{limit="web",fleet="eu",instance="a"}', values: "0x5 stale" }
      - { series: 'weir_xdp_attached{iface="eth0",mode="native",fleet="eu",instance="a"}', values: "1x5 stale" }
    promql_expr_test:
      - { expr: count(ALERTS) or vector(0), eval_time: 50s, exp_samples: [{ labels: "{}", value: 0 }] }
      - expr: count by (alertname, alertstate) (ALERTS)
        eval_time: 4m
        exp_samples: [{ labels: '{alertname="WeirDown",alertstate="firing"}', value: 3 }]

  - name: Prometheus has no target at all
    interval: 10s
    input_series:
      - { series: 'up{job="node",instance="a"}', values: "1x60" }
    alert_rule_test:
      - { eval_time: 1m50s, alertname: WeirAbsent, exp_alerts: [] }
      - eval_time: 2m
        alertname: WeirAbsent
        exp_alerts:
          - exp_labels: { severity: page, job: weir }
            exp_annotations:
              summary: "Prometheus asks no host"
              description: "There is no target of the job weir, in this fleet or at all. Nothing is known of its traffic, and every other alert of it is silent."
              runbook: "docs/runbook.md#nothing-is-scraped"

  - name: nobody leads, and each host says that it is on its floor
    interval: 10s
    input_series:
      - { series: 'weir_is_leader{instance="a"}', values: "1x5 0x30" }
      - { series: 'weir_is_leader{instance="b"}', values: "0x35" }
      - { series: 'weir_is_leader{instance="c"}', values: "0x35" }
      - { series: 'weir_zookeeper_connected{instance="a"}', values: "1x35" }
      - { series: 'weir_zookeeper_connected{instance="b"}', values: "1x35" }
      - { series: 'weir_zookeeper_connected{instance="c"}', values: "1x35" }
      - { series: 'weir_lease_remaining_seconds{limit="web",instance="a"}', values: "2x5 0x30" }
      - { series: 'weir_lease_remaining_seconds{limit="web",instance="b"}', values: "2x5 0x30" }
      - { series: 'weir_lease_remaining_seconds{limit="web",instance="c"}', values: "2x5 0x30" }
      - { series: 'weir_nodes_on_floor{limit="web",instance="a"}', values: "0x5 stale" }
      - { series: 'weir_promise_excess_ratio{limit="web",instance="a"}', values: "0x5 stale" }
      - { series: 'up{job="weir",instance="a"}', values: "1x35" }
    promql_expr_test:
      - expr: count by (alertname, alertstate) (ALERTS)
        eval_time: 1m30s
        exp_samples:
          - { labels: '{alertname="WeirNoLeader",alertstate="firing"}', value: 1 }
          - { labels: '{alertname="WeirHostOnFloor",alertstate="firing"}', value: 3 }

  - name: a change of leader that takes 20 s waits, and is forgotten
    interval: 10s
    input_series:
      - { series: 'up{job="weir",fleet="eu",instance="a"}', values: "1x30" }
      - { series: 'weir_is_leader{fleet="eu",instance="a"}', values: "1x5 0x30" }
      - { series: 'weir_is_leader{fleet="eu",instance="b"}', values: "0x8 1x27" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="a"}', values: "1x35" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="b"}', values: "1x35" }
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="eu",instance="a"}', values: "2x5 0x2 2x27" }
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="eu",instance="b"}', values: "2x5 0x2 2x27" }
      - { series: 'weir_floor_falls_total{fleet="eu",instance="a"}', values: "0x5 1x30" }
    promql_expr_test:
      - expr: count by (alertname, alertstate) (ALERTS)
        eval_time: 1m10s
        exp_samples:
          - { labels: '{alertname="WeirNoLeader",alertstate="pending"}', value: 1 }
          - { labels: '{alertname="WeirHostOnFloor",alertstate="pending"}', value: 2 }
      - { expr: count(ALERTS) or vector(0), eval_time: 1m40s, exp_samples: [{ labels: "{}", value: 0 }] }
      - { expr: count(ALERTS) or vector(0), eval_time: 4m, exp_samples: [{ labels: "{}", value: 0 }] }

  - name: the leader is not scraped, and the lease of one other host tells that there is one
    interval: 10s
    input_series:
      - { series: 'up{job="weir",fleet="eu",instance="a"}', values: "1x5 0x30" }
      - { series: 'up{job="weir",fleet="eu",instance="b"}', values: "1x35" }
      - { series: 'weir_is_leader{fleet="eu",instance="a"}', values: "1x5 stale" }
      - { series: 'weir_is_leader{fleet="eu",instance="b"}', values: "0x35" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="a"}', values: "1x5 stale" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="b"}', values: "1x35" }
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="eu",instance="b"}', values: "1.7x35" }
      - { series: 'weir_is_leader{fleet="eu",instance="c"}', values: "0x35" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="c"}', values: "1x35" }
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="eu",instance="c"}', values: "0x35" }
    promql_expr_test:
      - expr: count by (alertname, alertstate, instance) (ALERTS)
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="WeirDown",alertstate="firing",instance="a"}', value: 1 }
          - { labels: '{alertname="WeirHostOnFloor",alertstate="firing",instance="c"}', value: 1 }

  - name: two fleets with limits of one name, and only one of them is unwell
    interval: 10s
    input_series:
      - { series: 'up{job="weir",fleet="eu",instance="a"}', values: "1x90" }
      - { series: 'up{job="weir",fleet="us",instance="b"}', values: "1x90" }
      - { series: 'weir_is_leader{fleet="eu",instance="a"}', values: "1x90" }
      - { series: 'weir_is_leader{fleet="us",instance="b"}', values: "1x30 0x60" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="a"}', values: "1x90" }
      - { series: 'weir_zookeeper_connected{fleet="us",instance="b"}', values: "1x90" }
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="eu",instance="a"}', values: "1.9x90" }
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="us",instance="b"}', values: "1.9x30 0x60" }
      - { series: 'weir_promise_excess_ratio{limit="web",fleet="eu",instance="a"}', values: "0x90" }
      - { series: 'weir_promise_excess_ratio{limit="web",fleet="us",instance="b"}', values: "0x10 0.1x19 stale" }
      - { series: 'weir_nodes_on_floor{limit="web",fleet="eu",instance="a"}', values: "0x90" }
      - { series: 'weir_nodes_on_floor{limit="web",fleet="us",instance="b"}', values: "0x10 1x19 stale" }
    promql_expr_test:
      - expr: count by (alertname, alertstate, fleet, limit) (ALERTS)
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="WeirPromiseBroken",alertstate="firing",fleet="us",limit="web"}', value: 1 }
          - { labels: '{alertname="WeirMembersOnFloor",alertstate="firing",fleet="us",limit="web"}', value: 1 }
      - expr: count by (alertname, alertstate, fleet, instance) (ALERTS)
        eval_time: 14m
        exp_samples:
          - { labels: '{alertname="WeirNoLeader",alertstate="firing",fleet="us"}', value: 1 }
          - { labels: '{alertname="WeirHostOnFloor",alertstate="firing",fleet="us",instance="b"}', value: 1 }

  - name: three lone hosts lead themselves beside a fleet without a label, and one stops
    interval: 10s
    input_series:
      - { series: 'up{job="weir",instance="a"}', values: "1x60" }
      - { series: 'weir_is_leader{instance="a"}', values: "1x60" }
      - { series: 'weir_is_leader{instance="b"}', values: "1x60" }
      - { series: 'weir_is_leader{instance="c"}', values: "1x20 0x40" }
      - { series: 'weir_lease_remaining_seconds{limit="web",instance="a"}', values: "1.9x60" }
      - { series: 'weir_lease_remaining_seconds{limit="web",instance="b"}', values: "1.9x60" }
      - { series: 'weir_lease_remaining_seconds{limit="web",instance="c"}', values: "1.9x20 0x40" }
      - { series: 'weir_is_leader{instance="d"}', values: "1x40 0x20" }
      - { series: 'weir_zookeeper_connected{instance="d"}', values: "1x60" }
      - { series: 'weir_lease_remaining_seconds{limit="web",instance="d"}', values: "1.9x40 0x20" }
    promql_expr_test:
      - { expr: count(ALERTS) or vector(0), eval_time: 3m20s, exp_samples: [{ labels: "{}", value: 0 }] }
      - expr: count by (alertname, alertstate, instance) (ALERTS)
        eval_time: 6m
        exp_samples: [{ labels: '{alertname="WeirHostOnFloor",alertstate="firing",instance="c"}', value: 1 }]
      - expr: count by (alertname, alertstate, instance) (ALERTS)
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="WeirHostOnFloor",alertstate="firing",instance="c"}', value: 1 }
          - { labels: '{alertname="WeirHostOnFloor",alertstate="firing",instance="d"}', value: 1 }
          - { labels: '{alertname="WeirNoLeader",alertstate="firing"}', value: 1 }

  - name: "WeirDown: a host stops answering for a minute, once for less"
    interval: 10s
    input_series:
      - { series: 'up{job="weir",fleet="eu",instance="a"}', values: "1x5 0x4 1x5 0x20" }
      - { series: 'up{job="weir",fleet="eu",instance="b"}', values: "1x60" }
      - { series: 'up{job="node",fleet="eu",instance="c"}', values: "0x60" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirDown, exp_alerts: [] }
      - { eval_time: 2m, alertname: WeirDown, exp_alerts: [] }
      - { eval_time: 3m40s, alertname: WeirDown, exp_alerts: [] }
      - eval_time: 3m50s
        alertname: WeirDown
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: a does not answer"
              description: "Its kernel goes on without a daemon, on its floors (by default less than 1 % of each rate) or kept shares once its grants have ended, after 2 s. If the host has started anew meanwhile, it limits nothing. Other alerts of this host are silent."
              runbook: "docs/runbook.md#a-host-does-not-answer"

  - name: "WeirAbsent: the targets of one of two fleets are gone"
    interval: 10s
    input_series:
      - { series: 'up{job="weir",fleet="eu",instance="a"}', values: "1x12 stale" }
      - { series: 'up{job="weir",fleet="us",instance="b"}', values: "1x60" }
    alert_rule_test:
      - { eval_time: 1m, alertname: WeirAbsent, exp_alerts: [] }
      - { eval_time: 4m, alertname: WeirAbsent, exp_alerts: [] }
      - eval_time: 4m10s
        alertname: WeirAbsent
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu }
            exp_annotations:
              summary: "eu: Prometheus asks no host"
              description: "There is no target of the job weir, in this fleet or at all. Nothing is known of its traffic, and every other alert of it is silent."
              runbook: "docs/runbook.md#nothing-is-scraped"

  - name: "WeirNoLeader: nobody leads, and leases end"
    interval: 10s
    input_series:
      - { series: 'weir_is_leader{fleet="eu",instance="a"}', values: "1x3 0x30" }
      - { series: 'weir_is_leader{fleet="eu",instance="b"}', values: "0x33" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="a"}', values: "1x33" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="b"}', values: "1x33" }
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="eu",instance="a"}', values: "2x3 1 0x29" }
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="eu",instance="b"}', values: "2x3 1 0x29" }
    alert_rule_test:
      - { eval_time: 30s, alertname: WeirNoLeader, exp_alerts: [] }
      - { eval_time: 1m10s, alertname: WeirNoLeader, exp_alerts: [] }
      - eval_time: 1m20s
        alertname: WeirNoLeader
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu }
            exp_annotations:
              summary: "eu: nobody leads"
              description: "No host has a grant any more. By default hosts go on with their kept shares. Limits with promise = \"strict\" admit only their floors, with on_expiry = \"closed\" nothing, with \"open\" everything."
              runbook: "docs/runbook.md#nobody-leads-leader-none"

  - name: "WeirHostOnFloor: one host of two has no grant of two of its limits"
    interval: 10s
    input_series:
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="eu",instance="a"}', values: "2x5 0x30" }
      - { series: 'weir_lease_remaining_seconds{limit="dns",fleet="eu",instance="a"}', values: "2x5 0x30" }
      - { series: 'weir_lease_remaining_seconds{limit="ntp",fleet="eu",instance="a"}', values: "1.8x35" }
      - { series: 'weir_lease_remaining_seconds{limit="kept",fleet="eu",instance="a"}', values: "2x5 0x30" }
      - { series: 'weir_on_kept_share{limit="kept",fleet="eu",instance="a"}', values: "0x5 1x30" }
      - { series: 'weir_lease_remaining_seconds{limit="web",fleet="eu",instance="b"}', values: "1.8x35" }
    alert_rule_test:
      - { eval_time: 50s, alertname: WeirHostOnFloor, exp_alerts: [] }
      - { eval_time: 1m20s, alertname: WeirHostOnFloor, exp_alerts: [] }
      - eval_time: 1m30s
        alertname: WeirHostOnFloor
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: a is on its floor of 2 limits"
              description: "The host says itself that it has no grant of these limits. It admits its floor of them, by default less than 1 % of the rate, and drops the rest of what comes in there. The other hosts share the budget, if they have grants."
              runbook: "docs/runbook.md#a-host-is-on-its-floor-share-floor"

  - name: "WeirMembersOnFloor: the leader misses two members"
    interval: 10s
    input_series:
      - { series: 'weir_nodes_on_floor{limit="web",fleet="eu",instance="a"}', values: "0x5 2x30" }
      - { series: 'weir_nodes_on_floor{limit="web",fleet="eu",instance="b"}', values: "0x35" }
      - { series: 'weir_nodes_on_floor{limit="dns",fleet="eu",instance="a"}', values: "0x35" }
    alert_rule_test:
      - { eval_time: 50s, alertname: WeirMembersOnFloor, exp_alerts: [] }
      - { eval_time: 1m50s, alertname: WeirMembersOnFloor, exp_alerts: [] }
      - eval_time: 2m
        alertname: WeirMembersOnFloor
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, limit: web }
            exp_annotations:
              summary: "eu: 2 members have no more than their floor of web"
              description: "The leader says so, also of members that are dead or not scraped. The others share the budget, less these floors."
              runbook: "docs/runbook.md#a-host-is-on-its-floor-share-floor"

  - name: "WeirKeptShares: the leader misses a host"
    interval: 10s
    input_series:
      - { series: 'weir_nodes_on_kept_share{limit="web",fleet="eu",instance="a"}', values: "0x5 1x30" }
      - { series: 'weir_on_kept_share{limit="web",fleet="eu",instance="a"}', values: "0x35" }
    alert_rule_test:
      - { eval_time: 1m50s, alertname: WeirKeptShares, exp_alerts: [] }
      - eval_time: 2m
        alertname: WeirKeptShares
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, limit: web }
            exp_annotations:
              summary: "eu: 1 hosts are on kept shares of web"
              description: "These hosts have no grant, and go on with their last shares. Their clients lose nothing within these shares, but the fleet can exceed the budget by their sum, and the shares do not follow the traffic."
              runbook: "docs/runbook.md#a-host-is-on-its-kept-share-share-kept"

  - name: "WeirKeptShares: nobody leads"
    interval: 10s
    input_series:
      - { series: 'weir_on_kept_share{limit="web",fleet="eu",instance="a"}', values: "0x5 1x30" }
      - { series: 'weir_on_kept_share{limit="web",fleet="eu",instance="b"}', values: "0x5 1x30" }
    alert_rule_test:
      - { eval_time: 1m50s, alertname: WeirKeptShares, exp_alerts: [] }
      - eval_time: 2m
        alertname: WeirKeptShares
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, limit: web }
            exp_annotations:
              summary: "eu: 2 hosts are on kept shares of web"
              description: "These hosts have no grant, and go on with their last shares. Their clients lose nothing within these shares, but the fleet can exceed the budget by their sum, and the shares do not follow the traffic."
              runbook: "docs/runbook.md#a-host-is-on-its-kept-share-share-kept"

  - name: "WeirSickHost: one member stays sick"
    interval: 10s
    input_series:
      - { series: 'weir_sick_members{fleet="eu",instance="a"}', values: "0x5 1x30" }
    alert_rule_test:
      - { eval_time: 2m50s, alertname: WeirSickHost, exp_alerts: [] }
      - eval_time: 3m
        alertname: WeirSickHost
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu }
            exp_annotations:
              summary: "eu: 1 members work badly"
              description: "The other hosts go on without it. `weir status` names the host, and the cause if it is known: silent, deaf, lossy, a bad disk, a blocked log or a wrong clock."
              runbook: "docs/runbook.md#a-host-is-sick"

  - name: "WeirCertificateEnds: 30 days are left after a minute"
    interval: 10s
    input_series:
      - { series: 'weir_certificate_end_timestamp_seconds{use="grpc",fleet="eu",instance="a"}', values: "2592055x35" }
      - { series: 'weir_certificate_end_timestamp_seconds{use="http",fleet="eu",instance="a"}', values: "31536000x35" }
    alert_rule_test:
      - { eval_time: 1m50s, alertname: WeirCertificateEnds, exp_alerts: [] }
      - eval_time: 2m
        alertname: WeirCertificateEnds
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, instance: a, use: grpc }
            exp_annotations:
              summary: "eu: the certificate for grpc on a ends within 30 days"
              description: "Open connections outlast the end, so nothing fails until a process starts or reconnects. Replace the files; that needs no restart."
              runbook: "docs/runbook.md#a-certificate-ends"

  - name: "WeirFloorFalls: one fall in a quarter of an hour is not told, two are"
    interval: 10s
    input_series:
      - { series: 'weir_floor_falls_total{fleet="eu",instance="a"}', values: "0x60 1x60 2x60" }
      - { series: 'weir_floor_falls_total{fleet="eu",instance="b"}', values: "7x200" }
    alert_rule_test:
      - { eval_time: 10m10s, alertname: WeirFloorFalls, exp_alerts: [] }
      - { eval_time: 20m10s, alertname: WeirFloorFalls, exp_alerts: [] }
      - eval_time: 20m20s
        alertname: WeirFloorFalls
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: a falls to its floors again and again"
              description: "Its grants have ended at least twice in 15 minutes. Each time it dropped nearly everything of its limits until the next grant, perhaps for less time than lies between two scrapes."
              runbook: "docs/runbook.md#a-host-falls-to-its-floors-again-and-again"

  - name: "WeirRosterFull: two hosts wait for a place"
    interval: 10s
    input_series:
      - { series: 'weir_waiting_hosts{fleet="eu",instance="a"}', values: "0x5 2x30" }
      - { series: 'weir_waiting_hosts{fleet="eu",instance="b"}', values: "0x35" }
    alert_rule_test:
      - { eval_time: 1m50s, alertname: WeirRosterFull, exp_alerts: [] }
      - eval_time: 2m
        alertname: WeirRosterFull
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu }
            exp_annotations:
              summary: "eu: 2 hosts cannot join"
              description: "The fleet has max_members members, perhaps some that are gone. A host that waits admits nothing of strict limits, and its gate gets no lease."
              runbook: "docs/runbook.md#the-roster-is-full"

  - name: "WeirSeveralLeaders: two fleets have one label; before, a take-over between two scrapes"
    interval: 10s
    input_series:
      - { series: 'weir_is_leader{fleet="eu",instance="a"}', values: "1x90" }
      - { series: 'weir_is_leader{fleet="eu",instance="b"}', values: "0x5 1x3 0x5 1x60" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="a"}', values: "1x90" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="b"}', values: "1x90" }
    alert_rule_test:
      - { eval_time: 1m10s, alertname: WeirSeveralLeaders, exp_alerts: [] }
      - { eval_time: 4m30s, alertname: WeirSeveralLeaders, exp_alerts: [] }
      - eval_time: 4m40s
        alertname: WeirSeveralLeaders
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu }
            exp_annotations:
              summary: "eu: 2 hosts lead"
              description: "Harmless to the budget: only one of them can commit. More likely several fleets have one fleet label, and then alerts about leaders and limits are wrong."
              runbook: "docs/runbook.md#several-hosts-lead"

  - name: "WeirZooKeeperAway: one host has no connection"
    interval: 10s
    input_series:
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="a"}', values: "1x5 0x30" }
      - { series: 'weir_zookeeper_connected{fleet="eu",instance="b"}', values: "1x35" }
    alert_rule_test:
      - { eval_time: 50s, alertname: WeirZooKeeperAway, exp_alerts: [] }
      - { eval_time: 1m50s, alertname: WeirZooKeeperAway, exp_alerts: [] }
      - eval_time: 2m
        alertname: WeirZooKeeperAway
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: no ZooKeeper server answers a"
              description: "Traffic does not notice while the leader lives. If it dies meanwhile, and this is so on every host, the fleet falls to its floors or kept shares. New members and new policies wait."
              runbook: "docs/runbook.md#zookeeper-is-away"

  - name: "WeirPromiseBroken: the book of one limit is over the budget"
    interval: 10s
    input_series:
      - { series: 'weir_promise_excess_ratio{limit="web",fleet="eu",instance="a"}', values: "0x5 0.02x30" }
      - { series: 'weir_promise_excess_ratio{limit="web",fleet="eu",instance="b"}', values: "0x35" }
      - { series: 'weir_promise_excess_ratio{limit="dns",fleet="eu",instance="a"}', values: "0x35" }
    alert_rule_test:
      - { eval_time: 50s, alertname: WeirPromiseBroken, exp_alerts: [] }
      - { eval_time: 1m, alertname: WeirPromiseBroken, exp_alerts: [] }
      - eval_time: 1m10s
        alertname: WeirPromiseBroken
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, limit: web }
            exp_annotations:
              summary: "eu: limit web may exceed its budget by 2%"
              description: "The book is over the budget: a lowered limit that a lost member has not acknowledged, or a defect. `weir status` names the members. The leader says this; without one nothing is known of it."
              runbook: "docs/runbook.md#a-promise-is-broken"

  - name: "WeirNotEnforcing: one interface of two is gone"
    interval: 10s
    input_series:
      - { series: 'weir_xdp_attached{iface="eth0",mode="native",fleet="eu",instance="a"}', values: "1x5 0x30" }
      - { series: 'weir_xdp_attached{iface="eth1",mode="native",fleet="eu",instance="a"}', values: "1x35" }
    alert_rule_test:
      - { eval_time: 50s, alertname: WeirNotEnforcing, exp_alerts: [] }
      - eval_time: 1m
        alertname: WeirNotEnforcing
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, instance: a, iface: eth0 }
            exp_annotations:
              summary: "eu: a enforces nothing on eth0"
              description: "The interface is missing, it has refused the hook, or somebody took the program off, and whatever comes in there passes. Limits hold on the others. The daemon may end so that its next start attaches again; then WeirDown follows."
              runbook: "docs/runbook.md#an-interface-is-not-enforced"

  - name: "WeirNotEnforcing: an interface that moves to the tc hook stays protected"
    interval: 10s
    input_series:
      - { series: 'weir_xdp_attached{iface="eth0",mode="native",fleet="eu",instance="a"}', values: "1x5 stale" }
      - { series: 'weir_xdp_attached{iface="eth0",mode="tc",fleet="eu",instance="a"}', values: "_x6 1x29" }
      - { series: 'weir_unprotected_interfaces{fleet="eu",instance="a"}', values: "0x35" }
    alert_rule_test:
      - { eval_time: 1m, alertname: WeirNotEnforcing, exp_alerts: [] }
      - { eval_time: 4m, alertname: WeirNotEnforcing, exp_alerts: [] }
      - { eval_time: 4m, alertname: WeirUnprotected, exp_alerts: [] }

  - name: "WeirUnprotected: a has half a bond, b has no default route, and c gets its route late"
    interval: 10s
    input_series:
      - { series: 'weir_xdp_attached{iface="eth0",mode="native",fleet="eu",instance="a"}', values: "1x35" }
      - { series: 'weir_unprotected_interfaces{fleet="eu",instance="a"}', values: "0x5 1x30" }
      - { series: 'weir_unprotected_interfaces{fleet="eu",instance="b"}', values: "0x5 1x30" }
      - { series: 'weir_unprotected_interfaces{fleet="eu",instance="c"}', values: "0x5 1x4 0x25" }
    alert_rule_test:
      - { eval_time: 1m50s, alertname: WeirUnprotected, exp_alerts: [] }
      - eval_time: 2m
        alertname: WeirUnprotected
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: packets can reach a without limits"
              description: "A bond has a hook on only some of its members, or the host has no default route and `interfaces` is default-route. Packets that arrive on an interface without a hook pass unlimited. `weir status` on the host names the cause."
              runbook: "docs/runbook.md#an-interface-is-not-enforced"
          - exp_labels: { severity: page, fleet: eu, instance: b }
            exp_annotations:
              summary: "eu: packets can reach b without limits"
              description: "A bond has a hook on only some of its members, or the host has no default route and `interfaces` is default-route. Packets that arrive on an interface without a hook pass unlimited. `weir status` on the host names the cause."
              runbook: "docs/runbook.md#an-interface-is-not-enforced"

  - name: "one page for each cause: a has an interface without a hook, and b also has half a bond"
    interval: 10s
    input_series:
      - { series: 'weir_xdp_attached{iface="eth0",mode="tc",fleet="eu",instance="a"}', values: "1x35" }
      - { series: 'weir_xdp_attached{iface="eth1",mode="native",fleet="eu",instance="a"}', values: "0x35" }
      - { series: 'weir_unprotected_interfaces{fleet="eu",instance="a"}', values: "1x35" }
      - { series: 'weir_xdp_attached{iface="eth0",mode="tc",fleet="eu",instance="b"}', values: "1x35" }
      - { series: 'weir_xdp_attached{iface="eth1",mode="native",fleet="eu",instance="b"}', values: "0x35" }
      - { series: 'weir_unprotected_interfaces{fleet="eu",instance="b"}', values: "2x35" }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertname=~"WeirNotEnforcing|WeirUnprotected"})
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="WeirNotEnforcing",instance="a"}', value: 1 }
          - { labels: '{alertname="WeirNotEnforcing",instance="b"}', value: 1 }
          - { labels: '{alertname="WeirUnprotected",instance="b"}', value: 1 }

  - name: "WeirFailedOpen: a limit without a grant admits everything"
    interval: 10s
    input_series:
      - { series: 'weir_packets_total{limit="web",verdict="passed",reason="failed_open",fleet="eu",instance="a"}', values: "0x5 100+50x30" }
      - { series: 'weir_packets_total{limit="dns",verdict="passed",reason="failed_open",fleet="eu",instance="a"}', values: "7x35" }
    alert_rule_test:
      - { eval_time: 50s, alertname: WeirFailedOpen, exp_alerts: [] }
      - eval_time: 1m
        alertname: WeirFailedOpen
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, instance: a, limit: web }
            exp_annotations:
              summary: "eu: web admits everything on a, as `on_expiry = \"open\"` says"
              description: "The host has no grant, and what is behind the limit gets all of the traffic that comes in there: the budget is not kept. WeirHostOnFloor and WeirNoLeader say why."
              runbook: "docs/runbook.md#a-limit-fails-open"

  - name: "WeirDataPlaneDefect: packets that nothing judged"
    interval: 10s
    input_series:
      - { series: 'weir_packets_total{limit="",verdict="dropped",reason="internal",fleet="eu",instance="a"}', values: "0x5 7x30" }
      - { series: 'weir_packets_total{limit="web",verdict="dropped",reason="over_limit",fleet="eu",instance="a"}', values: "0+9x35" }
    alert_rule_test:
      - { eval_time: 50s, alertname: WeirDataPlaneDefect, exp_alerts: [] }
      - eval_time: 1m
        alertname: WeirDataPlaneDefect
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: a dropped packets for a reason that should not exist"
              description: "A map lacked an entry that it always has, and these packets were dropped without being judged: a defect of Weir."
              runbook: "docs/runbook.md#packets-are-dropped-as-internal"

  - name: "WeirContended: tries run out"
    interval: 10s
    input_series:
      - { series: 'weir_packets_total{limit="web",verdict="dropped",reason="contended",fleet="eu",instance="a"}', values: "0x5 3+3x30" }
      - { series: 'weir_packets_total{limit="dns",verdict="dropped",reason="contended",fleet="eu",instance="a"}', values: "3x35" }
    alert_rule_test:
      - { eval_time: 50s, alertname: WeirContended, exp_alerts: [] }
      - eval_time: 1m
        alertname: WeirContended
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, instance: a, limit: web }
            exp_annotations:
              summary: "eu: a bucket of web is hotter than the CPUs of a can share"
              description: "CPUs raced for it and the tries ran out, so that packets were dropped for which there was room. Less is admitted, never more."
              runbook: "docs/runbook.md#a-bucket-is-contended"

  - name: "WeirKnownSourcesSuspended: known sources exceed a share for longer than a moment"
    interval: 10s
    input_series:
      - { series: 'weir_limit_known_sources{limit="dns",state="suspended",fleet="eu",instance="a"}', values: "0x5 40x3 0x5 40x30" }
      - { series: 'weir_limit_known_sources{limit="dns",state="established",fleet="eu",instance="b"}', values: "900x60" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirKnownSourcesSuspended, exp_alerts: [] }
      - { eval_time: 3m30s, alertname: WeirKnownSourcesSuspended, exp_alerts: [] }
      - eval_time: 3m40s
        alertname: WeirKnownSourcesSuspended
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, instance: a, limit: dns }
            exp_annotations:
              summary: "eu: 40 known sources of dns are suspended on a"
              description: "Known sources alone fill this host's share, so the youngest have lost their protection. The budget is too small for the clients, or a flood's sources became known before it began."
              runbook: "docs/runbook.md#known-sources-are-suspended"

  - name: "WeirTableFills: a flood of new sources"
    interval: 10s
    input_series:
      - { series: 'weir_table_load_ratio{fleet="eu",instance="a"}', values: "0.2x5 0.7x3 0.2x5 0.7x30" }
      - { series: 'weir_table_load_ratio{fleet="eu",instance="b"}', values: "0.5x60" }
    alert_rule_test:
      - { eval_time: 50s, alertname: WeirTableFills, exp_alerts: [] }
      - { eval_time: 1m30s, alertname: WeirTableFills, exp_alerts: [] }
      - { eval_time: 3m30s, alertname: WeirTableFills, exp_alerts: [] }
      - eval_time: 3m40s
        alertname: WeirTableFills
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: the table of keys on a is 70% full"
              description: "From half on, about one in a hundred of the sources that come new to a limit with `per` finds no free slot, and shares one; more, as it fills. A flood of made-up sources does this, or a table that is too small."
              runbook: "docs/runbook.md#the-table-of-keys-fills"

  - name: "WeirKeysShareSlots: no slot is free for some keys"
    interval: 10s
    input_series:
      - { series: 'weir_table_pressure_total{limit="web",fleet="eu",instance="a"}', values: "0x5 5+5x30" }
      - { series: 'weir_table_pressure_total{limit="dns",fleet="eu",instance="a"}', values: "9x35" }
    alert_rule_test:
      - { eval_time: 50s, alertname: WeirKeysShareSlots, exp_alerts: [] }
      - eval_time: 1m
        alertname: WeirKeysShareSlots
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, instance: a, limit: web }
            exp_annotations:
              summary: "eu: keys of web share slots on a"
              description: "Some sources that come new are throttled by others' debts. No debt is forgiven, so nothing passes that should not."
              runbook: "docs/runbook.md#the-table-of-keys-fills"

  - name: "WeirSlowTicks: the slowest ticks of one host take 100 ms"
    interval: 10s
    input_series:
      - { series: 'weir_tick_duration_seconds_bucket{le="0.05",fleet="eu",instance="a"}', values: "0+50x90" }
      - { series: 'weir_tick_duration_seconds_bucket{le="0.1",fleet="eu",instance="a"}', values: "0+100x90" }
      - { series: 'weir_tick_duration_seconds_bucket{le="+Inf",fleet="eu",instance="a"}', values: "0+100x90" }
      - { series: 'weir_tick_duration_seconds_bucket{le="0.05",fleet="eu",instance="b"}', values: "0+100x90" }
      - { series: 'weir_tick_duration_seconds_bucket{le="0.1",fleet="eu",instance="b"}', values: "0+100x90" }
      - { series: 'weir_tick_duration_seconds_bucket{le="+Inf",fleet="eu",instance="b"}', values: "0+100x90" }
    alert_rule_test:
      - { eval_time: 5m, alertname: WeirSlowTicks, exp_alerts: [] }
      - eval_time: 5m10s
        alertname: WeirSlowTicks
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: ticks on a take 99ms"
              description: "That is half of their period or more. Packets are decided at full speed; shares follow the traffic later, and a host whose ticks take longer than its lease falls to its floors."
              runbook: "docs/runbook.md#ticks-are-slow"

  - name: "WeirGateDown"
    interval: 10s
    input_series:
      - { series: 'up{job="weir-gate",fleet="eu",instance="a"}', values: "1x5 0x30" }
      - { series: 'up{job="weir",fleet="eu",instance="a"}', values: "0x35" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirGateDown, exp_alerts: [] }
      - eval_time: 2m30s
        alertname: WeirGateDown
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: the gate on a does not answer"
              description: "Requests that arrive at this host fail. Other gates count its keys."
              runbook: "docs/runbook.md#a-gate-is-not-ready"

  - name: "WeirGateNotReady"
    interval: 10s
    input_series:
      - { series: 'weir_gate_ready{fleet="eu",instance="a"}', values: "1x5 0x30" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirGateNotReady, exp_alerts: [] }
      - eval_time: 2m30s
        alertname: WeirGateNotReady
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: the gate on a is not ready"
              description: "It lacks a policy or a lease, and may refuse some or all requests. Its /readyz says why."
              runbook: "docs/runbook.md#a-gate-is-not-ready"

  - name: "WeirServiceWithoutEndpoint"
    interval: 10s
    input_series:
      - { series: 'weir_upstream_healthy{service="orders",fleet="eu",instance="a"}', values: "2x5 0x30" }
      - { series: 'weir_upstream_healthy{service="shop",fleet="eu",instance="a"}', values: "1x35" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirServiceWithoutEndpoint, exp_alerts: [] }
      - eval_time: 2m30s
        alertname: WeirServiceWithoutEndpoint
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, instance: a, service: orders }
            exp_annotations:
              summary: "eu: orders has no healthy endpoint at a"
              description: "All its endpoints fail their checks, or its registry lists none."
              runbook: "docs/runbook.md#a-service-has-no-endpoint"

  - name: "WeirServiceFails"
    interval: 10s
    input_series:
      - { series: 'weir_upstream_requests_total{service="legacy",outcome="answered",fleet="eu",instance="a"}', values: "0x60" }
      - { series: 'weir_upstream_requests_total{service="legacy",outcome="unreachable",fleet="eu",instance="a"}', values: "0+10x20 200x39" }
      - { series: 'weir_upstream_requests_total{service="orders",outcome="answered",fleet="eu",instance="a"}', values: "0+80x20 1700+100x39" }
      - { series: 'weir_upstream_requests_total{service="orders",outcome="server_error",fleet="eu",instance="a"}', values: "0+10x20 200x39" }
      - { series: 'weir_upstream_requests_total{service="orders",outcome="timeout",fleet="eu",instance="a"}', values: "0+10x20 200x39" }
      - { series: 'weir_upstream_requests_total{service="shop",outcome="answered",fleet="eu",instance="a"}', values: "0+96x60" }
      - { series: 'weir_upstream_requests_total{service="shop",outcome="server_error",fleet="eu",instance="a"}', values: "0+4x60" }
      - { series: 'weir_upstream_requests_total{service="quiet",outcome="broken",fleet="eu",instance="a"}', values: "0 1x59" }
      - { series: 'weir_upstream_requests_total{service="idle",outcome="unreachable",fleet="eu",instance="a"}', values: "0x60" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirServiceFails, exp_alerts: [] }
      - eval_time: 3m
        alertname: WeirServiceFails
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, instance: a, service: legacy }
            exp_annotations:
              summary: "eu: legacy fails 100% of the attempts of a"
              description: "Its endpoints refuse or break connections, time out, or respond with server errors."
              runbook: "docs/runbook.md#a-service-fails"
          - exp_labels: { severity: page, fleet: eu, instance: a, service: orders }
            exp_annotations:
              summary: "eu: orders fails 20% of the attempts of a"
              description: "Its endpoints refuse or break connections, time out, or respond with server errors."
              runbook: "docs/runbook.md#a-service-fails"
      - { eval_time: 10m, alertname: WeirServiceFails, exp_alerts: [] }

  - name: "WeirRequestsUndecided"
    interval: 10s
    input_series:
      - { series: 'weir_request_limit_total{limit="api",verdict="unavailable",fleet="eu",instance="a"}', values: "0x5 5+5x30" }
      - { series: 'weir_request_limit_total{limit="web",verdict="refused",fleet="eu",instance="a"}', values: "0+5x35" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirRequestsUndecided, exp_alerts: [] }
      - eval_time: 2m30s
        alertname: WeirRequestsUndecided
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, instance: a, limit: api }
            exp_annotations:
              summary: "eu: api refuses requests on a without counting them"
              description: "Its keys have no owner, a strict limit has no disk, or the limit has reached its bound of keys."
              runbook: "docs/runbook.md#requests-cannot-be-counted"

  - name: "WeirServiceThrottled"
    interval: 10s
    input_series:
      - { series: 'weir_throttle_level{service="orders",fleet="eu",instance="a"}', values: "0x5 9x60" }
    alert_rule_test:
      - { eval_time: 5m30s, alertname: WeirServiceThrottled, exp_alerts: [] }
      - eval_time: 6m30s
        alertname: WeirServiceThrottled
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, service: orders }
            exp_annotations:
              summary: "eu: orders is overloaded"
              description: "Gates refuse the requests that it cannot take, those of low priority first."
              runbook: "docs/runbook.md#a-service-is-throttled"

  - name: "WeirCountersMissing"
    interval: 10s
    input_series:
      - { series: 'weir_partitions_incomplete{fleet="eu",instance="a"}', values: "0x5 7x30" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirCountersMissing, exp_alerts: [] }
      - eval_time: 2m30s
        alertname: WeirCountersMissing
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu }
            exp_annotations:
              summary: "eu: 7 partitions lack counters"
              description: "Strict quotas refuse the keys of these partitions until an earlier gate returns with its state directory."
              runbook: "docs/runbook.md#requests-cannot-be-counted"

  - name: "WeirGateWithoutDisk"
    interval: 10s
    input_series:
      - { series: 'weir_state_writable{fleet="eu",instance="a"}', values: "1x5 0x30" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirGateWithoutDisk, exp_alerts: [] }
      - eval_time: 2m30s
        alertname: WeirGateWithoutDisk
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: the gate on a cannot write its state directory"
              description: "Strict limits refuse the requests whose keys it counts, and elastic quotas would not outlast a power cut."
              runbook: "docs/runbook.md#requests-cannot-be-counted"

  - name: "WeirMinimumMissed"
    interval: 10s
    input_series:
      - { series: 'weir_limit_minimum_total{fleet="eu",instance="a",limit="provider",outcome="missed"}', values: "0x5 1+1x30" }
      - { series: 'weir_limit_minimum_total{fleet="eu",instance="a",limit="other",outcome="borrowed"}', values: "0+9x36" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirMinimumMissed, exp_alerts: [] }
      - eval_time: 2m30s
        alertname: WeirMinimumMissed
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, limit: provider }
            exp_annotations:
              summary: "eu: provider refuses requests within their minimums"
              description: "The parts of the active customers add up to more than 90 %, or responses cost more than their reserve."
              runbook: "docs/runbook.md#a-minimum-is-missed"

  - name: "WeirUsageUnwritten"
    interval: 10s
    input_series:
      - { series: 'weir_usage_waiting_bytes{fleet="eu",instance="a"}', values: "0x5 300+300x30" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirUsageUnwritten, exp_alerts: [] }
      - eval_time: 2m30s
        alertname: WeirUsageUnwritten
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: the gate on a cannot write its usage records"
              description: "They wait in its memory, and are lost if it stops."
              runbook: "docs/runbook.md#usage-is-not-recorded"

  - name: "WeirFileRejected"
    interval: 10s
    input_series:
      - { series: 'weir_file_rejected{fleet="eu",instance="a",file="/etc/weir/edge.toml"}', values: "0x5 1x20 0x10" }
      - { series: 'weir_file_rejected{fleet="eu",instance="a",file="/etc/weir/edge.keys"}', values: "0x40" }
    alert_rule_test:
      - { eval_time: 2m30s, alertname: WeirFileRejected, exp_alerts: [] }
      - { eval_time: 5m30s, alertname: WeirFileRejected, exp_alerts: [] }
      - eval_time: 3m30s
        alertname: WeirFileRejected
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, instance: a, file: /etc/weir/edge.toml }
            exp_annotations:
              summary: "eu: a cannot use /etc/weir/edge.toml"
              description: "The last edit is not in force, and the next start may fail. `weir status` there and the log name the problem."
              runbook: "docs/runbook.md#a-file-is-rejected"

  - name: "WeirPeerFilesDiffer"
    interval: 10s
    input_series:
      - { series: 'weir_peers_with_other_file{fleet="eu",instance="a",file="/etc/weir/edge.keys"}', values: "0x5 1x20 0x10" }
    alert_rule_test:
      - { eval_time: 2m30s, alertname: WeirPeerFilesDiffer, exp_alerts: [] }
      - { eval_time: 5m30s, alertname: WeirPeerFilesDiffer, exp_alerts: [] }
      - eval_time: 3m30s
        alertname: WeirPeerFilesDiffer
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, instance: a, file: /etc/weir/edge.keys }
            exp_annotations:
              summary: "eu: /etc/weir/edge.keys on a differs from that of a peer"
              description: "A revoked key or a suspended customer may pass at one of the gates. `weir status` there names the peers."
              runbook: "docs/runbook.md#the-files-of-peers-differ"

  - name: "WeirUsageLost"
    interval: 10s
    input_series:
      - { series: 'weir_usage_lost_total{fleet="eu",instance="a"}', values: "0x5 40x30" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirUsageLost, exp_alerts: [] }
      - eval_time: 2m30s
        alertname: WeirUsageLost
        exp_alerts:
          - exp_labels: { severity: page, fleet: eu, instance: a }
            exp_annotations:
              summary: "eu: the gate on a has lost usage records"
              description: "Invoices will lack these requests."
              runbook: "docs/runbook.md#usage-is-not-recorded"

  - name: "WeirRegionUnreachable, also across a change of the leader"
    interval: 10s
    input_series:
      - { series: 'weir_region_up{fleet="eu",instance="a",region="ap"}', values: "1x5 0x3 stale" }
      - { series: 'weir_region_up{fleet="eu",instance="b",region="ap"}', values: "_x10 0x35 1x20" }
    alert_rule_test:
      - { eval_time: 1m30s, alertname: WeirRegionUnreachable, exp_alerts: [] }
      - { eval_time: 9m, alertname: WeirRegionUnreachable, exp_alerts: [] }
      - eval_time: 2m30s
        alertname: WeirRegionUnreachable
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, region: ap }
            exp_annotations:
              summary: "eu: the region ap is unreachable"
              description: "Each side goes on with its portion. Documents, API keys and bans do not pass between them."
              runbook: "docs/runbook.md#a-region-is-unreachable-or-differs"

  - name: "WeirRegionDocumentsDiffer, also across a change of the leader"
    interval: 10s
    input_series:
      - { series: 'weir_region_documents_current{fleet="eu",region="ap",instance="a"}', values: "1x5 0x3 stale" }
      - { series: 'weir_region_documents_current{fleet="eu",region="ap",instance="b"}', values: "_x10 0x35 1x20" }
    alert_rule_test:
      - { eval_time: 5m30s, alertname: WeirRegionDocumentsDiffer, exp_alerts: [] }
      - { eval_time: 9m, alertname: WeirRegionDocumentsDiffer, exp_alerts: [] }
      - eval_time: 6m30s
        alertname: WeirRegionDocumentsDiffer
        exp_alerts:
          - exp_labels: { severity: ticket, fleet: eu, region: ap }
            exp_annotations:
              summary: "eu: the documents of the region ap differ from the source's"
              description: "It enforces other limits than the rest of the world, or accepts other API keys."
              runbook: "docs/runbook.md#a-region-is-unreachable-or-differs"
