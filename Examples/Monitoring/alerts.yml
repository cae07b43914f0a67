# Written by `generate`.
groups:
  - name: peercache
    rules:
      - alert: PeerCacheNotScraped
        expr: |
          up{job=~".*peercache.*"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "The process has been down, or its admin port unreachable, for longer than a restart takes."
      - alert: PeerCacheDivided
        expr: |
          max by (cluster, region) (peercache_placement_digest) != min by (cluster, region) (peercache_placement_digest)
          and on (cluster, region) max by (cluster, region) (changes(peercache_placement_digest[3m])) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Peers of {{ $labels.cluster }}{{ with $labels.region }} in {{ . }}{{ end }} have different member lists"
          description: "The cluster is partitioned, so some peers do not serve. Check that every peer can reach every other peer's port."
      - alert: PeerCachePeersMissing
        expr: |
          peercache_members != on (cluster, region) group_left count by (cluster, region) (peercache_owned_slots > 0)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sees {{ $value }} peers, which differs from the number scraped"
          description: "Some peers have not discovered each other, or are not being scraped."
      - alert: PeerCacheNotReady
        expr: |
          peercache_ready == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "A peer usually becomes ready within a minute. Check its admin page for the reason."
      - alert: PeerCacheSickPeer
        expr: |
          max by (cluster, region) (max_over_time(peercache_sick_peers[1m])) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A peer of {{ $labels.cluster }}{{ with $labels.region }} in {{ . }}{{ end }} is slow or unreachable"
          description: "The admin page and the other peers' logs give its address. Check it for blocking calls, CPU limits and network faults."
      - alert: PeerCacheProcessStalled
        expr: |
          max_over_time(peercache_process_stalled[1m]) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} or its thread pool is stalling"
          description: "Check for blocking calls in async code, CPU limits and swapping."
      - alert: PeerCacheLeaseLapsed
        expr: |
          peercache_lease_lapsed > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is not serving"
          description: "Sessions and claims fail there, and no singleton runs. Its log and its admin page name the missing addresses. Start those instances or open the peer port to them, and check that discovery works and lists no retired address."
      - alert: PeerCacheInDoubt
        expr: |
          peercache_in_doubt > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot reach any discovered peer"
          description: "A firewall probably blocks the peer port, or discovery lists a retired address, so it may miss invalidations. Its log and its admin page name the addresses."
      - alert: PeerCacheTakeoverWaiting
        expr: |
          peercache_takeover_waiting > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is waiting to take over keys"
          description: "Writes to those keys wait or fail. Its log and the admin page name the awaited peers. Check that they are running and reachable."
      - alert: PeerCacheUnavailable
        expr: |
          sum by (cluster, region, cache, code) (
            rate(peercache_operation_errors_total{code=~"peerUnreachable|quorumUnavailable|indeterminate"}[5m])
          ) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Operations on cache {{ $labels.cache }} of {{ $labels.cluster }}{{ with $labels.region }} in {{ . }}{{ end }} are failing with {{ $labels.code }}"
          description: "Failed owners are replaced within seconds, so check the network, the tier (Redis) if you use one, and whether enough peers run for strict caches."
      - alert: PeerCacheStoreFull
        expr: |
          sum by (cluster, region, cache) (increase(peercache_operation_errors_total{code="storeFull"}[5m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "Cache {{ $labels.cache }} of {{ $labels.cluster }}{{ with $labels.region }} in {{ . }}{{ end }} is refusing new keys"
          description: "Logins or other writes fail, because cache-only values are never evicted. Raise memory or the cache's memoryMax, or shorten its ttl."
      - alert: PeerCacheValuesLost
        expr: |
          increase(peercache_lost_values_total[10m]) > 0
          or (peercache_lost_values_total > 0 unless peercache_lost_values_total offset 10m)
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} could not keep or receive cache-only values"
          description: "Users may have been logged out. If its log says that there was no room, raise memory. Otherwise, the log of the instance that has left gives the cause."
      - alert: PeerCacheLoadsRefused
        expr: |
          increase(peercache_loads_refused_total[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Reads from cache {{ $labels.cache }} are failing with .overloaded"
          description: "Too many loaders are running, or too many callers are waiting for one. The data source is slow, or limits.loadsMax is too low."
      - alert: PeerCacheLoadsFail
        expr: |
          sum by (cluster, region, cache) (rate(peercache_load_errors_total[5m])) / sum by (cluster, region, cache) (rate(peercache_loads_total[5m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of loads for cache {{ $labels.cache }} of {{ $labels.cluster }}{{ with $labels.region }} in {{ . }}{{ end }} are failing"
          description: "Check the data source."
      - alert: PeerCacheLoadOutlier
        expr: |
          max by (cluster, region, peer) (peercache_load_outlier) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Peer {{ $labels.peer }} of {{ $labels.cluster }}{{ with $labels.region }} in {{ . }}{{ end }} has failing or slow loads"
          description: "Loads succeed on other peers. Check this peer's database connection, pool and release. The log names the cache."
      - alert: PeerCacheStaleValues
        expr: |
          sum by (cluster, region, cache) (increase(peercache_audit_stale_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Audits found stale values in cache {{ $labels.cache }} of {{ $labels.cluster }}{{ with $labels.region }} in {{ . }}{{ end }}"
          description: "Some code changes the data without invalidating it. The peers' logs name the keys."
      - alert: PeerCacheFeedLagging
        expr: |
          max by (cluster, region, feed) (peercache_feed_lag_seconds) > 30 unless on (cluster, region, feed) (peercache_feed_lag_seconds <= 30 and peercache_feed_running == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Change feed {{ $labels.feed }} of {{ $labels.cluster }}{{ with $labels.region }} in {{ . }}{{ end }} is {{ $value | humanizeDuration }} behind"
          description: "Cached values may be stale. The holder's log says whether the database, a peer or the tier is failing."
      - alert: PeerCacheFeedHolders
        expr: |
          sum by (cluster, region, feed) (peercache_feed_running) != 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Change feed {{ $labels.feed }} of {{ $labels.cluster }}{{ with $labels.region }} in {{ . }}{{ end }} runs on {{ $value }} instances instead of one"
          description: "Cached values may be stale. Check for a database outage, a partition, or a feed that is not among the application's services."
      - alert: PeerCacheFeedRejectsRows
        expr: |
          max by (cluster, region, feed) (peercache_feed_rejected_rows) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Change feed {{ $labels.feed }} of {{ $labels.cluster }}{{ with $labels.region }} in {{ . }}{{ end }} cannot apply {{ $value }} rows"
          description: "The rows are malformed or name an unknown cache. The holder's log has a row's ID and the reason."
      - alert: PeerCacheFeedTriggers
        expr: |
          max by (cluster, region, feed) (peercache_feed_trigger_problems) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Change feed {{ $labels.feed }} of {{ $labels.cluster }}{{ with $labels.region }} in {{ . }}{{ end }} has {{ $value }} trigger problems"
          description: "The feed may miss changes, and keeps clearing the affected caches. The holder's log names each problem and its remedy."
      - alert: PeerCacheJournalFull
        expr: |
          increase(peercache_journal_overflows_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "The write journal of {{ $labels.instance }} overflowed"
          description: "If an owner fails now, stale values may reappear. Raise the memory limit to enlarge the journal."
      - alert: PeerCacheClockSkew
        expr: |
          increase(peercache_clock_skews_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is rejecting writes with timestamps in the future"
          description: "Check that NTP or chrony is running on all hosts."
      - alert: PeerCacheFlapping
        expr: |
          sum by (cluster, region) (increase(peercache_membership_events_total{event="refuted"}[10m])) > 5 * count by (cluster, region) (peercache_ready)
        labels:
          severity: warning
        annotations:
          summary: "Peers of {{ $labels.cluster }}{{ with $labels.region }} in {{ . }}{{ end }} are repeatedly being suspected and recovering"
          description: "Check for CPU starvation and packet loss."
      - alert: PeerCacheLoopsBlocked
        expr: |
          histogram_quantile(0.99, sum by (le, cluster, region, instance) (rate(peercache_event_loop_delay_seconds_bucket[5m]))) > 0.2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has a high event loop delay"
          description: "Something is blocking the event loops, or the process is starved of CPU."
