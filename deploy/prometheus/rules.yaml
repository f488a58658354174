# Alerts for Prometheus. docs/runbooks/alerts.md explains what to do about each.
#
# The alerts need the jobs "shardstream-broker" (admin port 7073) and "shardstream-gateway"
# (admin port 7083), and assume that all targets of a job belong to one cluster. If you scrape
# several clusters, give each its own jobs, and copy the alerts that name a job.
#
# severity: page    act now: clients cannot read or write records, or records are at risk
#           ticket  act today
groups:
  - name: shardstream-brokers
    rules:
      - alert: ShardstreamBrokerDown
        expr: up{job="shardstream-broker"} == 0
        # Ignore restarts, which take less time.
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Broker {{ $labels.instance }} does not respond. If another broker fails too, some shards may stop."
          runbook_url: docs/runbooks/alerts.md#shardstreambrokerdown

      - alert: ShardstreamBrokersDown
        # The second part is for a single node.
        expr: >-
          count by (job) (up{job="shardstream-broker"} == 0) > 1
          or count by (job) (up{job="shardstream-broker"} == 0) == count by (job) (up)
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} brokers do not respond."
          runbook_url: docs/runbooks/alerts.md#shardstreambrokersdown

      - alert: ShardstreamRestarts
        expr: changes(process_start_time_seconds{job=~"shardstream-.+"}[15m]) > 2
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times within 15 minutes."
          runbook_url: docs/runbooks/alerts.md#shardstreamrestarts

      - alert: ShardstreamShardsOffline
        # All brokers report the same shards, but a broker with old metadata may report too few.
        expr: max by (job) (shardstream_shards_offline) > 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} shards have no leader. Clients can neither write nor read them."
          runbook_url: docs/runbooks/alerts.md#shardstreamshardsoffline

      - alert: ShardstreamLastCopy
        expr: max by (job) (shardstream_last_copies) > 0
        labels: {severity: page}
        annotations:
          summary: "Shards have lost acknowledged records. {{ $value }} copies still have them, and need to be salvaged."
          runbook_url: docs/runbooks/alerts.md#shardstreamlastcopy

      - alert: ShardstreamLeaderLacksRecords
        expr: shardstream_shards_lacking_records > 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} shards whose leader lacks acknowledged records of another copy."
          runbook_url: docs/runbooks/alerts.md#shardstreamleaderlacksrecords

      - alert: ShardstreamCopyLackedRecords
        expr: shardstream_replica_alarms > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has found that a broker's disk did not keep its last writes."
          runbook_url: docs/runbooks/alerts.md#shardstreamcopylackedrecords

      - alert: ShardstreamShardsForgotten
        expr: shardstream_shards_forgotten > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has lost its newest shards, because its metadata is older than its records."
          runbook_url: docs/runbooks/alerts.md#shardstreamshardsforgotten

      - alert: ShardstreamPutsWait
        expr: max by (job) (shardstream_shards_below_min_in_sync) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Puts to {{ $value }} shards wait, because too few of their replicas are in sync."
          runbook_url: docs/runbooks/alerts.md#shardstreamputswait

      - alert: ShardstreamUnderReplicated
        # The second part bridges the gaps in a condition that has held for over 15 minutes of the last hour.
        # It does not count the 15 minutes after a broker's start, so that a rolling restart does not add up.
        expr: >-
          max by (job) (shardstream_shards_under_replicated) > 0
          or max by (job) (max_over_time(shardstream_shards_under_replicated[5m])) > 0
          and count_over_time((
            max by (job) (shardstream_shards_under_replicated) > 0
            unless on (job) time() - process_start_time_seconds{job="shardstream-broker"} < 15 * 60
          )[1h:15s]) * 15 > 15 * 60
        # After a restart, replicas usually catch up in less time.
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} shards have fewer in-sync replicas than they should."
          runbook_url: docs/runbooks/alerts.md#shardstreamunderreplicated

      - alert: ShardstreamDiskStalls
        expr: shardstream_disk_stalled == 1
        labels: {severity: ticket}
        annotations:
          summary: "The disk of {{ $labels.instance }} does not respond. Other brokers take over as shard leaders, and the node stops after 10 s."
          runbook_url: docs/runbooks/alerts.md#shardstreamdiskstalls

      - alert: ShardstreamDiskSlow
        # The second condition ignores the few syncs of an idle broker.
        expr: >-
          histogram_quantile(0.9, rate(shardstream_fsync_seconds_bucket{file="journal"}[2m])) > 0.05
          and rate(shardstream_fsync_seconds_count{file="journal"}[2m]) > 0.1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow: 10 % of its syncs take longer than {{ $value | humanizeDuration }}."
          runbook_url: docs/runbooks/alerts.md#shardstreamdiskslow

      - alert: ShardstreamBrokerSlow
        # The second part bridges the gaps in a condition that has held for over 5 minutes of the last hour.
        expr: >-
          max by (job, broker) (shardstream_slow_broker_ratio) > 0
          or max by (job, broker) (max_over_time(shardstream_slow_broker_ratio[5m])) > 0
          and count_over_time((max by (job, broker) (shardstream_slow_broker_ratio) > 0)[1h:15s]) * 15 > 5 * 60
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Broker {{ $labels.broker }} takes {{ $value | humanize }} times as long as its peers, so puts avoid it."
          runbook_url: docs/runbooks/alerts.md#shardstreambrokerslow

      - alert: ShardstreamDisksSaturated
        expr: max by (job) (max_over_time(shardstream_saturated_disks[2m])) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The load saturates the brokers' disks, so puts are slow."
          runbook_url: docs/runbooks/alerts.md#shardstreamdiskssaturated

      - alert: ShardstreamGatewayPathBad
        expr: shardstream_gateway_bad_paths > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Gateway {{ $labels.instance }} has no good direct path to {{ $value }} of the running brokers."
          runbook_url: docs/runbooks/alerts.md#shardstreamgatewaypathbad

      - alert: ShardstreamElections
        expr: changes(shardstream_raft_term[15m]) > 3
        labels: {severity: ticket}
        annotations:
          summary: "Raft had {{ $value }} leader elections within 15 minutes."
          runbook_url: docs/runbooks/alerts.md#shardstreamelections

      - alert: ShardstreamClockWrong
        expr: abs(shardstream_clock_skew_seconds) > 1 or abs(shardstream_gateway_clock_skew_seconds) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from cluster time by {{ $value }} s."
          runbook_url: docs/runbooks/alerts.md#shardstreamclockwrong

      - alert: ShardstreamDiskFull
        expr: shardstream_disk_full == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} refuses puts, because its disk is almost full."
          runbook_url: docs/runbooks/alerts.md#shardstreamdiskfull

      - alert: ShardstreamDiskFillsUp
        expr: >-
          predict_linear(shardstream_disk_free_bytes[6h], 86400) < 0
          and deriv(shardstream_disk_free_bytes[1h]) < 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "At the current rate, the disk of {{ $labels.instance }} will be full within a day."
          runbook_url: docs/runbooks/alerts.md#shardstreamdiskfillsup

      - alert: ShardstreamDamagedRecords
        expr: shardstream_damaged_ranges > 0
        # If another replica is undamaged, the cluster usually replaces this one in less time.
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} corrupt ranges of records, and does not serve them."
          runbook_url: docs/runbooks/alerts.md#shardstreamdamagedrecords

      - alert: ShardstreamMetadataBehind
        expr: >-
          max by (job) (shardstream_metadata_index)
          - on (job) group_right () shardstream_metadata_index > 100
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "The metadata of {{ $labels.instance }} is {{ $value }} entries behind."
          runbook_url: docs/runbooks/alerts.md#shardstreammetadatabehind

      - alert: ShardstreamMetadataDiffers
        expr: shardstream_metadata_differs > 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "The metadata of {{ $labels.instance }} differs from that of other voters."
          runbook_url: docs/runbooks/alerts.md#shardstreammetadatadiffers

      - alert: ShardstreamLeadsNothing
        # In a gathered group, all brokers but one lead nothing by design.
        expr: >-
          shardstream_shards_leading == 0
          and on (job) sum by (job) (shardstream_shards_leading) >= 2 * count by (job) (shardstream_shards_leading)
          unless on (job) shardstream_groups_gathered > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} leads no shards, while the other brokers lead several each."
          runbook_url: docs/runbooks/alerts.md#shardstreamleadsnothing

      - alert: ShardstreamJournalGrows
        # The default of --journal-budget is 2 GiB. Bursts may exceed it for a short time.
        expr: shardstream_journal_bytes > 4 * 1024 * 1024 * 1024
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The journal (write-ahead log) of {{ $labels.instance }} is far above its budget. A restart would take longer."
          runbook_url: docs/runbooks/alerts.md#shardstreamjournalgrows

      - alert: ShardstreamDeduplicationWindowShort
        expr: shardstream_deduplication_window_seconds < 120
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} deduplicates retries for only {{ $value | humanizeDuration }} instead of 2 minutes. Give it more memory, add brokers, or split a hot shard."
          runbook_url: docs/runbooks/alerts.md#shardstreamdeduplicationwindowshort

      - alert: ShardstreamOpenFiles
        expr: process_open_fds{job=~"shardstream-.+"} / process_max_fds > 0.8
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has opened more than 80 % of the files and connections that its limit allows."
          runbook_url: docs/runbooks/alerts.md#shardstreamopenfiles

      - alert: ShardstreamArchiveFails
        expr: shardstream_archive_failing > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} can't use the archive. Its disk can fill up, and readers of old records can wait."
          runbook_url: docs/runbooks/alerts.md#shardstreamarchivefails

      - alert: ShardstreamArchiveReadsFail
        expr: shardstream_archive_reads_failing > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "Reads of archived records keep failing at {{ $labels.instance }}, so consumers are delayed or blocked."
          runbook_url: docs/runbooks/alerts.md#shardstreamarchivereadsfail

      - alert: ShardstreamArchiveReadsSlow
        expr: shardstream_archive_reader_wait_seconds > 15 or rate(shardstream_archive_repeated_downloads_total[5m]) > 0.1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Reads from the archive are slow at {{ $labels.instance }}, or it downloads the same chunks repeatedly."
          runbook_url: docs/runbooks/alerts.md#shardstreamarchivereadsslow

      - alert: ShardstreamArchiveBehind
        expr: shardstream_archive_behind_seconds > 3600
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The uploads of {{ $labels.instance }} to the archive are {{ $value | humanizeDuration }} overdue."
          runbook_url: docs/runbooks/alerts.md#shardstreamarchivebehind

  - name: shardstream-gateways
    rules:
      - alert: ShardstreamGatewayDown
        expr: up{job="shardstream-gateway"} == 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Gateway {{ $labels.instance }} does not respond."
          runbook_url: docs/runbooks/alerts.md#shardstreamgatewaydown

      - alert: ShardstreamRequestsFail
        expr: >-
          sum by (job, operation) (rate(shardstream_gateway_requests_total{code=~"InternalFailure|ServiceUnavailable",operation!~"console:.*"}[5m]))
          / sum by (job, operation) (rate(shardstream_gateway_requests_total[5m])) > 0.01
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.operation }} requests fail because of the server."
          runbook_url: docs/runbooks/alerts.md#shardstreamrequestsfail

      - alert: ShardstreamPutsFail
        expr: >-
          sum by (job) (rate(shardstream_gateway_put_record_failures_total[5m]))
          / (sum by (job) (rate(shardstream_gateway_put_record_failures_total[5m]))
          + sum by (job) (rate(shardstream_gateway_incoming_records_total[5m]))) > 0.01
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the records that clients put were not stored."
          runbook_url: docs/runbooks/alerts.md#shardstreamputsfail

      - alert: ShardstreamKeysRefused
        expr: sum by (job, outcome) (rate(shardstream_gateway_key_service_calls_total{call="unwrap",outcome!="ok"}[5m])) > 0
        # Ignore single failures.
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "A gateway can't get data keys, so clients can neither write nor read encrypted streams. Reason: {{ $labels.outcome }}."
          runbook_url: docs/runbooks/alerts.md#shardstreamkeysrefused

      - alert: ShardstreamPutsSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, le)
          (rate(shardstream_gateway_request_seconds_bucket{operation=~"PutRecord|PutRecords"}[5m]))) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "1 % of the puts take longer than {{ $value | humanizeDuration }}."
          runbook_url: docs/runbooks/alerts.md#shardstreamputsslow

      - alert: ShardstreamThrottled
        expr: sum by (job, operation) (rate(shardstream_gateway_throttled_total[5m])) > 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.operation }}: {{ $value | humanize }} requests and records per second are throttled."
          runbook_url: docs/runbooks/alerts.md#shardstreamthrottled

      - alert: ShardstreamReadersBehind
        # A quarter of a short retention period leaves time before records expire.
        expr: >-
          max by (job, stream) (shardstream_gateway_iterator_age_seconds) > 6 * 3600 or
          max by (job, stream) (shardstream_gateway_iterator_age_seconds) > min by (job, stream) (shardstream_gateway_retention_seconds) / 4
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The readers of stream {{ $labels.stream }} are {{ $value | humanizeDuration }} behind."
          runbook_url: docs/runbooks/alerts.md#shardstreamreadersbehind

      - alert: ShardstreamMetadataWatchBreaks
        expr: rate(shardstream_gateway_metadata_watch_breaks_total[10m]) * 600 > 10
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Gateway {{ $labels.instance }} has lost its connection to the brokers' metadata {{ $value | humanize }} times within 10 minutes."
          runbook_url: docs/runbooks/alerts.md#shardstreammetadatawatchbreaks

  # Only the raft leader exports these series. The range bridges a change of the leader.
  - name: shardstream-consumers
    rules:
      - alert: ShardstreamConsumerStandsStill
        # The wait is longer than a function's longest call, which takes 15 minutes. The reason is no label, because a
        # change of it would restart the wait.
        expr: >-
          max by (job, stream, consumer, kind) (max_over_time(shardstream_consumer_trouble{kind!="mirror",
          reason=~"unattended|denied|key-unusable|unreadable|failing|stalled|throttled"}[2m]))
        for: 20m
        labels: {severity: ticket}
        annotations:
          summary: >-
            The {{ $labels.kind }} {{ $labels.consumer }} of stream {{ $labels.stream }} is held up:
            {{- range printf "max by (reason) (max_over_time(shardstream_consumer_trouble{job=%q, stream=%q, consumer=%q, kind=%q}[2m]))"
            $labels.job $labels.stream $labels.consumer $labels.kind | query | sortByLabel "reason" }} {{ .Labels.reason }}{{ end }}.
          runbook_url: docs/runbooks/alerts.md#shardstreamconsumerstandsstill

      - alert: ShardstreamConsumerBehind
        expr: max by (job, stream, consumer, kind) (max_over_time(shardstream_consumer_trouble{kind!="mirror", reason="behind"}[5m]))
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.consumer }} of stream {{ $labels.stream }} is far behind."
          runbook_url: docs/runbooks/alerts.md#shardstreamconsumerbehind

      - alert: ShardstreamConsumerRecordsAboutToExpire
        expr: >-
          max by (job, stream, consumer, kind) (max_over_time(shardstream_consumer_trouble{reason="at-risk"}[5m])) unless
          (max by (job, stream, consumer, kind) (max_over_time(shardstream_consumer_size_limit_used_ratio[5m]))
          >= max by (job, stream, consumer, kind) (max_over_time(shardstream_consumer_retention_used_ratio[5m])))
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.consumer }} of stream {{ $labels.stream }} is about to lose records to the retention period."
          runbook_url: docs/runbooks/alerts.md#shardstreamconsumerrecordsabouttoexpire

      - alert: ShardstreamConsumerNearSizeLimit
        # It does not wait, because a burst can fill the rest of a limit within minutes.
        expr: >-
          max by (job, stream, consumer, kind) (max_over_time(shardstream_consumer_trouble{reason="at-risk"}[5m])) and
          (max by (job, stream, consumer, kind) (max_over_time(shardstream_consumer_size_limit_used_ratio[5m]))
          >= max by (job, stream, consumer, kind) (max_over_time(shardstream_consumer_retention_used_ratio[5m])))
        labels: {severity: page}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.consumer }} of stream {{ $labels.stream }} is about to lose records to the size limit."
          runbook_url: docs/runbooks/alerts.md#shardstreamconsumernearsizelimit

      - alert: ShardstreamConsumerLosesRecords
        expr: >-
          max by (job, stream, consumer, kind, reason, cause) (max_over_time(shardstream_consumer_loss_cause[5m]))
          or ignoring (cause) max by (job, stream, consumer, kind, reason)
          (max_over_time(shardstream_consumer_trouble{kind!="mirror", reason=~"expired|discarded|dropped"}[5m]))
        labels: {severity: ticket}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.consumer }} of stream {{ $labels.stream }} has lost records: {{ or $labels.cause $labels.reason }}."
          runbook_url: docs/runbooks/alerts.md#shardstreamconsumerlosesrecords

      - alert: ShardstreamChannelWarning
        expr: max by (job, stream, consumer, kind) (max_over_time(shardstream_consumer_trouble{reason="warning"}[5m]))
        labels: {severity: ticket}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.consumer }} of stream {{ $labels.stream }} has noticed a copy of the cluster or of its destination."
          runbook_url: docs/runbooks/alerts.md#shardstreamchannelwarning

      # The last two alerts report that the measurement itself is incomplete.
      - alert: ShardstreamConsumerLagUnknown
        # The second part finds consumers without a total, whose shards may not be counted.
        expr: >-
          max by (job, stream, consumer, kind) (max_over_time(shardstream_consumer_unknown_shards[5m]) > 0
          or (max_over_time(shardstream_consumer_unknown_shards[5m]) unless max_over_time(shardstream_consumer_lag_seconds[5m])))
        # Leave time for the first checkpoints, as ShardstreamConsumerBehind does.
        for: 6h
        labels: {severity: ticket}
        annotations:
          summary: "The lag of consumer {{ $labels.consumer }} is unknown, so its records could expire without another alert."
          runbook_url: docs/runbooks/alerts.md#shardstreamconsumerlagunknown

      - alert: ShardstreamConsumersMissing
        expr: max by (job) (max_over_time(shardstream_consumer_list_incomplete[5m])) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "The lag of some consumers is not measured, because the lease store does not respond or there are too many."
          runbook_url: docs/runbooks/alerts.md#shardstreamconsumersmissing

  - name: shardstream-leases
    rules:
      - alert: ShardstreamLeaseStoreNearlyFull
        expr: max by (job, resource) (shardstream_lease_store_used / shardstream_lease_store_limit) > 0.8
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The lease store uses more than 80% of its limit of {{ $labels.resource }}."
          runbook_url: docs/runbooks/alerts.md#shardstreamleasestorenearlyfull

  # Only the raft leader exports these series. The range bridges a change of the leader.
  - name: shardstream-mirrors
    rules:
      - alert: ShardstreamMirrorBroken
        expr: max by (job, stream) (max_over_time(shardstream_consumer_trouble{kind="mirror", reason="broken"}[2m])) > 0
        labels: {severity: page}
        annotations:
          summary: "Mirror {{ $labels.stream }} has stopped permanently."
          runbook_url: docs/runbooks/alerts.md#shardstreammirrorbroken

      - alert: ShardstreamMirrorWithholdsRecords
        expr: max by (job, stream) (max_over_time(shardstream_consumer_trouble{kind="mirror", reason="withheld"}[2m])) > 0
        labels: {severity: page}
        annotations:
          summary: "Mirror {{ $labels.stream }} refuses reads, because it can't follow the resource policies of its source."
          runbook_url: docs/runbooks/alerts.md#shardstreammirrorwithholdsrecords

      - alert: ShardstreamMirrorStuck
        # A mirror whose status is unreadable has no lag, and counts as unattended.
        expr: >-
          max by (job, stream)
          (max_over_time(shardstream_consumer_trouble{kind="mirror", reason=~"unattended|denied|key-unusable|failing"}[2m])) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Mirror {{ $labels.stream }} keeps failing, no gateway copies it, or its state is unknown."
          runbook_url: docs/runbooks/alerts.md#shardstreammirrorstuck

      - alert: ShardstreamMirrorBehind
        # A failure hides the lag that it explains, and must not restart the wait.
        expr: >-
          max by (job, stream) (max_over_time(shardstream_consumer_trouble{kind="mirror", reason=~"behind|unattended|denied|key-unusable|failing"}[2m])) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The records or the lease tables of mirror {{ $labels.stream }} are behind its source."
          runbook_url: docs/runbooks/alerts.md#shardstreammirrorbehind

      - alert: ShardstreamMirrorStandbyStalled
        expr: max by (job, stream) (max_over_time(shardstream_consumer_trouble{kind="mirror", reason="stalled"}[2m])) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "A standby consumer of mirror {{ $labels.stream }} does not follow the source."
          runbook_url: docs/runbooks/alerts.md#shardstreammirrorstandbystalled

      - alert: ShardstreamMirrorIncomplete
        # An operator who creates a stream or a consumer needs time to repeat that at the second site.
        expr: max by (job, stream, reason) (max_over_time(shardstream_consumer_trouble{kind="mirror", reason=~"incomplete|unprotected"}[2m])) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "A failover would miss streams, consumers or a policy of the source of mirror {{ $labels.stream }}: {{ $labels.reason }}."
          runbook_url: docs/runbooks/alerts.md#shardstreammirrorincomplete

      - alert: ShardstreamMirrorGap
        expr: max by (job, stream) (max_over_time(shardstream_consumer_trouble{kind="mirror", reason="expired"}[5m])) > 0
        labels: {severity: page}
        annotations:
          summary: "Records may have expired at the source before mirror {{ $labels.stream }} copied them."
          runbook_url: docs/runbooks/alerts.md#shardstreammirrorgap

  # All brokers report the same backups. "min by" ignores a broker with old metadata.
  - name: shardstream-backups
    rules:
      - alert: ShardstreamBackupFails
        expr: min by (job, location) (shardstream_backup_failed) > 0
        # A job that runs every 15 minutes gets a second attempt.
        for: 20m
        labels: {severity: ticket}
        annotations:
          summary: "The last backup to {{ $labels.location }} has failed or is incomplete."
          runbook_url: docs/runbooks/alerts.md#shardstreambackupfails

      - alert: ShardstreamBackupTooOld
        expr: min by (job, location) (shardstream_backup_age_seconds) > max by (job, location) (shardstream_backup_max_age_seconds)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.location }} has had no complete backup for {{ $value | humanizeDuration }}."
          runbook_url: docs/runbooks/alerts.md#shardstreambackuptooold

      - alert: ShardstreamBackupLocationShared
        expr: min by (job, location) (shardstream_backup_location_shared) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Another cluster also backs up to {{ $labels.location }}, or this cluster has gone back in time."
          runbook_url: docs/runbooks/alerts.md#shardstreambackuplocationshared

  - name: shardstream-security
    rules:
      - alert: ShardstreamCertificateExpires
        expr: shardstream_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} has {{ $value | humanizeDuration }} left."
          runbook_url: docs/runbooks/alerts.md#shardstreamcertificateexpires

      - alert: ShardstreamCertificateAboutToExpire
        expr: shardstream_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        labels: {severity: page}
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} has {{ $value | humanizeDuration }} left. After that, new connections fail."
          runbook_url: docs/runbooks/alerts.md#shardstreamcertificateabouttoexpire

      - alert: ShardstreamCertificateFilesFaulty
        expr: shardstream_certificate_files_faulty > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} can't use its changed {{ $labels.use }} certificate or key files, and would fail to restart."
          runbook_url: docs/runbooks/alerts.md#shardstreamcertificatefilesfaulty

      - alert: ShardstreamCredentialsFileFaulty
        expr: shardstream_credentials_file_faulty > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} can't use all of its credentials file. Changed keys and roles may be disabled."
          runbook_url: docs/runbooks/alerts.md#shardstreamcredentialsfilefaulty

      - alert: ShardstreamDeliveryRolesFileFaulty
        expr: shardstream_delivery_roles_file_faulty > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} can't use all of its delivery roles file. Changed roles may be disabled."
          runbook_url: docs/runbooks/alerts.md#shardstreamdeliveryrolesfilefaulty

      - alert: ShardstreamKeyringFileFaulty
        expr: shardstream_keyring_file_faulty > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} can't use its changed keyring file, and would fail to restart."
          runbook_url: docs/runbooks/alerts.md#shardstreamkeyringfilefaulty

      - alert: ShardstreamAccessWarnings
        # The window bridges a restart.
        expr: max by (job, source) (max_over_time(shardstream_gateway_access_warnings[3m])) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The {{ $labels.source }} have warnings. Somebody may have more permissions than you intended."
          runbook_url: docs/runbooks/alerts.md#shardstreamaccesswarnings

      - alert: ShardstreamIssuerWithoutKeys
        expr: shardstream_issuer_keys == 0
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has no signing key of {{ $labels.issuer }}. Applications can't get or renew credentials there."
          runbook_url: docs/runbooks/alerts.md#shardstreamissuerwithoutkeys

      - alert: ShardstreamIssuerKeysOld
        expr: time() - shardstream_issuer_last_fetch_timestamp_seconds > 600 and shardstream_issuer_keys > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has not been able to fetch the signing keys of {{ $labels.issuer }} for {{ $value | humanizeDuration }}. A revoked key still works."
          runbook_url: docs/runbooks/alerts.md#shardstreamissuerkeysold

      - alert: ShardstreamPeersRefused
        expr: increase(shardstream_refused_peers_total[10m]) > 0
        # Ignore a single port scan, or a command that lacked --certs.
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} keeps refusing peers whose certificate is missing or wrong."
          runbook_url: docs/runbooks/alerts.md#shardstreampeersrefused

      - alert: ShardstreamAuditLinesDropped
        # The log limits the lines about refusals on purpose, and anyone can reach that limit.
        expr: increase(shardstream_gateway_audit_dropped_lines_total{event!~"refused|unauthenticated"}[15m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "The audit log of {{ $labels.instance }} has lost {{ $value | humanize }} {{ $labels.event }} lines within 15 minutes."
          runbook_url: docs/runbooks/alerts.md#shardstreamauditlinesdropped
