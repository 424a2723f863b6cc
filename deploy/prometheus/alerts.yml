# What to be woken for (severity: page), and what can wait for the morning (severity: ticket).
# `runbook` names the section of docs/runbook.md that says what to do. `promtool test rules alerts.test.yml` tests them all.
#
# The scrape jobs are `weir` and `weir-gate`. Several fleets in one Prometheus: give each its targets a label `fleet`, as prometheus.yml
# beside this file does. Every expression is by fleet, so that no limit is taken for one of the same name in another fleet, and
# each fleet needs a leader of its own. Without the label there is one fleet, whose name is empty. A lone host, with the embedded
# coordinator, is a fleet of its own: let its label be the host's name, or what is said of a limit does not say on which of them.
# Alertmanager: `group_by: [fleet, alertname]`. `for` suits hosts that are scraped every 15 s, or more often.
groups:
  - name: weir
    rules:
      # Nothing is known: what is silent is not well.
      - alert: WeirDown
        expr: min by (fleet, instance) (up{job="weir"}) == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.instance }} does not answer"
          description: "Its kernel goes on without a daemon, on its floors (by default less than 1 % of each rate) or kept shares once its grants have ended, after 2 s. If the host has started anew meanwhile, it limits nothing. Other alerts of this host are silent."
          runbook: "docs/runbook.md#a-host-does-not-answer"
      - alert: WeirAbsent
        expr: >
          (group by (fleet) (present_over_time(up{job="weir"}[1h])) unless group by (fleet) (up{job="weir"}))
          or absent(up{job="weir"})
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}Prometheus asks no host"
          description: "There is no target of the job weir, in this fleet or at all. Nothing is known of its traffic, and every other alert of it is silent."
          runbook: "docs/runbook.md#nothing-is-scraped"

      # Less is admitted than the budget. Lone hosts have no weir_zookeeper_connected, and elect nobody. A leader that is not
      # scraped is told by the leases that it renews.
      - alert: WeirNoLeader
        expr: >
          sum by (fleet) (weir_is_leader and weir_zookeeper_connected) == 0
          unless on (fleet)
          max by (fleet) (weir_lease_remaining_seconds and on (fleet, instance) weir_zookeeper_connected) > 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}nobody leads"
          description: "No host has a grant any more. By default hosts go on with their kept shares. Limits with promise = \"strict\" admit only their floors, with on_expiry = \"closed\" nothing, with \"open\" everything."
          runbook: "docs/runbook.md#nobody-leads-leader-none"
      - alert: WeirHostOnFloor
        expr: count by (fleet, instance) (weir_lease_remaining_seconds == 0 unless weir_on_kept_share == 1)
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.instance }} is on its floor of {{ $value }} limits"
          description: "The host says itself that it has no grant of these limits. It admits its floor of them, by default less than 1 % of the rate, and drops the rest of what comes in there. The other hosts share the budget, if they have grants."
          runbook: "docs/runbook.md#a-host-is-on-its-floor-share-floor"
      - alert: WeirMembersOnFloor
        expr: max by (fleet, limit) (weir_nodes_on_floor) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $value }} members have no more than their floor of {{ $labels.limit }}"
          description: "The leader says so, also of members that are dead or not scraped. The others share the budget, less these floors."
          runbook: "docs/runbook.md#a-host-is-on-its-floor-share-floor"
      # The leader also counts hosts that are dead, and the hosts report without a leader.
      - alert: WeirKeptShares
        expr: max by (fleet, limit) (weir_nodes_on_kept_share) > 0 or sum by (fleet, limit) (weir_on_kept_share) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $value }} hosts are on kept shares of {{ $labels.limit }}"
          description: "These hosts have no grant, and go on with their last shares. Their clients lose nothing within these shares, but the fleet can exceed the budget by their sum, and the shares do not follow the traffic."
          runbook: "docs/runbook.md#a-host-is-on-its-kept-share-share-kept"
      - alert: WeirSickHost
        expr: max by (fleet) (weir_sick_members) > 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $value }} members work badly"
          description: "The other hosts go on without it. `weir status` names the host, and the cause if it is known: silent, deaf, lossy, a bad disk, a blocked log or a wrong clock."
          runbook: "docs/runbook.md#a-host-is-sick"
      - alert: WeirCertificateEnds
        expr: min by (fleet, instance, use) (weir_certificate_end_timestamp_seconds) - time() < 30 * 86400
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}the certificate for {{ $labels.use }} on {{ $labels.instance }} ends within 30 days"
          description: "Open connections outlast the end, so nothing fails until a process starts or reconnects. Replace the files; that needs no restart."
          runbook: "docs/runbook.md#a-certificate-ends"
      - alert: WeirFileRejected
        expr: max by (fleet, instance, file) (weir_file_rejected) > 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.instance }} cannot use {{ $labels.file }}"
          description: "The last edit is not in force, and the next start may fail. `weir status` there and the log name the problem."
          runbook: "docs/runbook.md#a-file-is-rejected"
      - alert: WeirFloorFalls
        expr: sum by (fleet, instance) (increase(weir_floor_falls_total[15m])) >= 2
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.instance }} falls to its floors again and again"
          description: "Its grants have ended at least twice in 15 minutes. Each time it dropped nearly everything of its limits until the next grant, perhaps for less time than lies between two scrapes."
          runbook: "docs/runbook.md#a-host-falls-to-its-floors-again-and-again"
      - alert: WeirRosterFull
        expr: max by (fleet) (weir_waiting_hosts) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $value }} hosts cannot join"
          description: "The fleet has max_members members, perhaps some that are gone. A host that waits admits nothing of strict limits, and its gate gets no lease."
          runbook: "docs/runbook.md#the-roster-is-full"
      - alert: WeirSeveralLeaders
        expr: sum by (fleet) (weir_is_leader and weir_zookeeper_connected) > 1
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $value }} hosts lead"
          description: "Harmless to the budget: only one of them can commit. More likely several fleets have one fleet label, and then alerts about leaders and limits are wrong."
          runbook: "docs/runbook.md#several-hosts-lead"
      - alert: WeirZooKeeperAway
        expr: min by (fleet, instance) (weir_zookeeper_connected) == 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}no ZooKeeper server answers {{ $labels.instance }}"
          description: "Traffic does not notice while the leader lives. If it dies meanwhile, and this is so on every host, the fleet falls to its floors or kept shares. New members and new policies wait."
          runbook: "docs/runbook.md#zookeeper-is-away"

      # More is admitted than the budget, or might be.
      - alert: WeirPromiseBroken
        expr: max by (fleet, limit) (weir_promise_excess_ratio) > 0
        for: 5s
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}limit {{ $labels.limit }} may exceed its budget by {{ $value | humanizePercentage }}"
          description: "The book is over the budget: a lowered limit that a lost member has not acknowledged, or a defect. `weir status` names the members. The leader says this; without one nothing is known of it."
          runbook: "docs/runbook.md#a-promise-is-broken"
      # weir_xdp_attached is 1 with every hook, also with tc.
      - alert: WeirNotEnforcing
        expr: min by (fleet, instance, iface) (weir_xdp_attached) == 0
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.instance }} enforces nothing on {{ $labels.iface }}"
          description: "The interface is missing, it has refused the hook, or somebody took the program off, and whatever comes in there passes. Limits hold on the others. The daemon may end so that its next start attaches again; then WeirDown follows."
          runbook: "docs/runbook.md#an-interface-is-not-enforced"
      # The gauge also counts the interfaces for which WeirNotEnforcing pages, so they are subtracted. A host that boots may wait for its route.
      - alert: WeirUnprotected
        expr: >
          (
            sum by (fleet, instance) (weir_unprotected_interfaces) - sum by (fleet, instance) (1 - weir_xdp_attached)
            or sum by (fleet, instance) (weir_unprotected_interfaces)
          ) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}packets can reach {{ $labels.instance }} without limits"
          description: "A bond has a hook on only some of its members, or the host has no default route and `interfaces` is default-route. Packets that arrive on an interface without a hook pass unlimited. `weir status` on the host names the cause."
          runbook: "docs/runbook.md#an-interface-is-not-enforced"
      - alert: WeirFailedOpen
        expr: sum by (fleet, instance, limit) (rate(weir_packets_total{reason="failed_open"}[5m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.limit }} admits everything on {{ $labels.instance }}, as `on_expiry = \"open\"` says"
          description: "The host has no grant, and what is behind the limit gets all of the traffic that comes in there: the budget is not kept. WeirHostOnFloor and WeirNoLeader say why."
          runbook: "docs/runbook.md#a-limit-fails-open"

      # The data plane.
      - alert: WeirDataPlaneDefect
        expr: sum by (fleet, instance) (increase(weir_packets_total{reason="internal"}[5m])) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.instance }} dropped packets for a reason that should not exist"
          description: "A map lacked an entry that it always has, and these packets were dropped without being judged: a defect of Weir."
          runbook: "docs/runbook.md#packets-are-dropped-as-internal"
      - alert: WeirContended
        expr: sum by (fleet, instance, limit) (rate(weir_packets_total{reason="contended"}[5m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}a bucket of {{ $labels.limit }} is hotter than the CPUs of {{ $labels.instance }} can share"
          description: "CPUs raced for it and the tries ran out, so that packets were dropped for which there was room. Less is admitted, never more."
          runbook: "docs/runbook.md#a-bucket-is-contended"
      - alert: WeirKnownSourcesSuspended
        expr: max by (fleet, instance, limit) (weir_limit_known_sources{state="suspended"}) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $value }} known sources of {{ $labels.limit }} are suspended on {{ $labels.instance }}"
          description: "Known sources alone fill this host's share, so the youngest have lost their protection. The budget is too small for the clients, or a flood's sources became known before it began."
          runbook: "docs/runbook.md#known-sources-are-suspended"
      - alert: WeirTableFills
        expr: max by (fleet, instance) (weir_table_load_ratio) > 0.5
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}the table of keys on {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: "From half on, about one in a hundred of the sources that come new to a limit with `per` finds no free slot, and shares one; more, as it fills. A flood of made-up sources does this, or a table that is too small."
          runbook: "docs/runbook.md#the-table-of-keys-fills"
      - alert: WeirKeysShareSlots
        expr: sum by (fleet, instance, limit) (rate(weir_table_pressure_total[5m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}keys of {{ $labels.limit }} share slots on {{ $labels.instance }}"
          description: "Some sources that come new are throttled by others' debts. No debt is forgiven, so nothing passes that should not."
          runbook: "docs/runbook.md#the-table-of-keys-fills"

      # The daemon.
      - alert: WeirSlowTicks
        expr: histogram_quantile(0.99, sum by (fleet, instance, le) (rate(weir_tick_duration_seconds_bucket[5m]))) > 0.05
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}ticks on {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          description: "That is half of their period or more. Packets are decided at full speed; shares follow the traffic later, and a host whose ticks take longer than its lease falls to its floors."
          runbook: "docs/runbook.md#ticks-are-slow"

      # Gates.
      - alert: WeirGateDown
        expr: min by (fleet, instance) (up{job="weir-gate"}) == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}the gate on {{ $labels.instance }} does not answer"
          description: "Requests that arrive at this host fail. Other gates count its keys."
          runbook: "docs/runbook.md#a-gate-is-not-ready"
      - alert: WeirGateNotReady
        expr: min by (fleet, instance) (weir_gate_ready) == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}the gate on {{ $labels.instance }} is not ready"
          description: "It lacks a policy or a lease, and may refuse some or all requests. Its /readyz says why."
          runbook: "docs/runbook.md#a-gate-is-not-ready"
      - alert: WeirPeerFilesDiffer
        expr: max by (fleet, instance, file) (weir_peers_with_other_file) > 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.file }} on {{ $labels.instance }} differs from that of a peer"
          description: "A revoked key or a suspended customer may pass at one of the gates. `weir status` there names the peers."
          runbook: "docs/runbook.md#the-files-of-peers-differ"
      - alert: WeirServiceWithoutEndpoint
        expr: max by (fleet, instance, service) (weir_upstream_healthy) == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.service }} has no healthy endpoint at {{ $labels.instance }}"
          description: "All its endpoints fail their checks, or its registry lists none."
          runbook: "docs/runbook.md#a-service-has-no-endpoint"
      - alert: WeirServiceFails
        # The second condition keeps a single failure of a quiet service from paging.
        expr: |
          sum by (fleet, instance, service) (rate(weir_upstream_requests_total{outcome!="answered"}[5m]))
            / sum by (fleet, instance, service) (rate(weir_upstream_requests_total[5m])) > 0.1
          and sum by (fleet, instance, service) (increase(weir_upstream_requests_total{outcome!="answered"}[5m])) >= 5
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.service }} fails {{ $value | humanizePercentage }} of the attempts of {{ $labels.instance }}"
          description: "Its endpoints refuse or break connections, time out, or respond with server errors."
          runbook: "docs/runbook.md#a-service-fails"
      - alert: WeirRequestsUndecided
        expr: sum by (fleet, instance, limit) (rate(weir_request_limit_total{verdict=~"unavailable|too_many_keys"}[1m])) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.limit }} refuses requests on {{ $labels.instance }} without counting them"
          description: "Its keys have no owner, a strict limit has no disk, or the limit has reached its bound of keys."
          runbook: "docs/runbook.md#requests-cannot-be-counted"
      - alert: WeirServiceThrottled
        expr: max by (fleet, service) (weir_throttle_level) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.service }} is overloaded"
          description: "Gates refuse the requests that it cannot take, those of low priority first."
          runbook: "docs/runbook.md#a-service-is-throttled"
      - alert: WeirCountersMissing
        expr: sum by (fleet) (weir_partitions_incomplete) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $value }} partitions lack counters"
          description: "Strict quotas refuse the keys of these partitions until an earlier gate returns with its state directory."
          runbook: "docs/runbook.md#requests-cannot-be-counted"
      - alert: WeirGateWithoutDisk
        expr: min by (fleet, instance) (weir_state_writable) == 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}the gate on {{ $labels.instance }} cannot write its state directory"
          description: "Strict limits refuse the requests whose keys it counts, and elastic quotas would not outlast a power cut."
          runbook: "docs/runbook.md#requests-cannot-be-counted"
      - alert: WeirMinimumMissed
        expr: sum by (fleet, limit) (rate(weir_limit_minimum_total{outcome="missed"}[1m])) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}{{ $labels.limit }} refuses requests within their minimums"
          description: "The parts of the active customers add up to more than 90 %, or responses cost more than their reserve."
          runbook: "docs/runbook.md#a-minimum-is-missed"
      - alert: WeirUsageUnwritten
        expr: max by (fleet, instance) (weir_usage_waiting_bytes) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}the gate on {{ $labels.instance }} cannot write its usage records"
          description: "They wait in its memory, and are lost if it stops."
          runbook: "docs/runbook.md#usage-is-not-recorded"
      - alert: WeirUsageLost
        expr: sum by (fleet, instance) (increase(weir_usage_lost_total[10m])) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}the gate on {{ $labels.instance }} has lost usage records"
          description: "Invoices will lack these requests."
          runbook: "docs/runbook.md#usage-is-not-recorded"
      - alert: WeirRegionUnreachable
        expr: min by (fleet, region) (weir_region_up) == 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}the region {{ $labels.region }} is unreachable"
          description: "Each side goes on with its portion. Documents, API keys and bans do not pass between them."
          runbook: "docs/runbook.md#a-region-is-unreachable-or-differs"
      - alert: WeirRegionDocumentsDiffer
        expr: min by (fleet, region) (weir_region_documents_current) == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ with $labels.fleet }}{{ . }}: {{ end }}the documents of the region {{ $labels.region }} differ from the source's"
          description: "It enforces other limits than the rest of the world, or accepts other API keys."
          runbook: "docs/runbook.md#a-region-is-unreachable-or-differs"
