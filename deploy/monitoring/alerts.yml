# Prometheus alert rules for berth. docs/alerts.md says what to do about each alert.
#
# The servers of one cluster must share their job and namespace labels, and two clusters must differ
# in one of them. Outside Kubernetes, namespace may be missing.
groups:
  - name: berth
    rules:
      - alert: BerthDown
        expr: |
          max by (namespace, job) (max_over_time(berth_leads[1d]))
          unless on (namespace, job) berth_leads
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No server of {{ $labels.job }} reports metrics."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthdown

      - alert: BerthNoLeader
        expr: max by (namespace, job) (berth_leads) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has no leader."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthnoleader

      - alert: BerthServerMissing
        expr: |
          max by (namespace, job) (berth_raft_servers{voter="true"})
          - count by (namespace, job) (berth_leads) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} of the voters of {{ $labels.job }} report no metrics."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthservermissing

      - alert: BerthServerBehind
        expr: |
          berth_published_index < on (namespace, job) group_left ()
          max by (namespace, job) (berth_published_index offset 1m)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is more than a minute behind the other servers."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthserverbehind

      - alert: BerthLeaderUnstable
        expr: sum by (namespace, job) (resets(berth_leads[15m])) > 3
        labels:
          severity: warning
        annotations:
          summary: "The leader of {{ $labels.job }} changed {{ $value }} times in 15 minutes."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthleaderunstable

      - alert: BerthNoLiveMembers
        expr: |
          max by (namespace, job) (berth_members{state="live"}) == 0
          and max by (namespace, job) (max_over_time(berth_members{state="live"}[1d])) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has no live member."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthnolivemembers

      - alert: BerthMemberExpired
        expr: max by (namespace, job) (increase(berth_member_events_total{event="expired"}[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "A member of {{ $labels.job }} lost its lease."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthmemberexpired

      - alert: BerthActivationsSlow
        expr: max by (namespace, job) (berth_oldest_pending_seconds) > 3
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Placements of {{ $labels.job }} stay pending for {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthactivationsslow

      - alert: BerthRemovalsStuck
        expr: max by (namespace, job) (berth_removal_waiting_seconds) > 30
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A removal in {{ $labels.job }} has waited for {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthremovalsstuck

      - alert: BerthRebalancerHolding
        expr: max by (namespace, job) (berth_rebalancer_kinds{state="holding"}) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} uneven kinds of {{ $labels.job }} are not being rebalanced."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthrebalancerholding

      - alert: BerthKeptNotRunning
        expr: max by (namespace, job) (berth_kept_identities{settled="false"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} always-on identities of {{ $labels.job }} have no settled owner."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthkeptnotrunning

      - alert: BerthAlarmOverdue
        expr: max by (namespace, job) (berth_alarm_overdue_seconds) > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "An alarm of {{ $labels.job }} is {{ $value | humanizeDuration }} late."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthalarmoverdue

      - alert: BerthAlarmsNearLimit
        expr: max by (namespace, job) (berth_alarms / berth_alarms_limit) >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has {{ $value | humanizePercentage }} of its limit of alarms."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthalarmsnearlimit

      - alert: BerthMemberUnhealthy
        expr: max by (namespace, job) (berth_members_unhealthy) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} fail to activate a kind."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthmemberunhealthy

      - alert: BerthSheddingLoad
        expr: sum by (namespace, job) (rate(berth_requests_shed_total[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} rejects {{ $value | humanize }} calls a second as overloaded."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthsheddingload

      - alert: BerthDiskSlow
        expr: |
          histogram_quantile(0.99,
            sum by (namespace, job, instance, le) (rate(berth_disk_write_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "One in 100 disk writes of {{ $labels.instance }} takes {{ $value | humanizeDuration }} or longer."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthdiskslow

      - alert: BerthCertificateExpiring
        expr: berth_tls_certificate_end_timestamp_seconds - time() < 14 * 24 * 3600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A certificate in the chain of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthcertificateexpiring

      - alert: BerthCertificateUnusable
        expr: berth_tls_files_usable == 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot use its TLS files."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthcertificateunusable

      - alert: BerthRenewalOverdue
        expr: |
          min by (namespace, job, caller) (last_over_time(berth_certificate_renewal_due_timestamp_seconds[2m]))
          < time()
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.caller }} expires soon."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthrenewaloverdue

      - alert: BerthSettingsDiffer
        expr: |
          count by (namespace, job, setting) (
            count by (namespace, job, setting, value) (last_over_time(berth_setting_info[5m]))) > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "--{{ $labels.setting }} differs among the servers of {{ $labels.job }}."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthsettingsdiffer

      - alert: BerthReplicasDiffer
        expr: max by (namespace, job) (max_over_time(berth_replicas_differing[10m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "The servers of {{ $labels.job }} have different states."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthreplicasdiffer

      - alert: BerthDatabaseLostWrites
        expr: max by (namespace, job) (berth_kinds_with_lost_writes) > 0
        labels:
          severity: critical
        annotations:
          summary: "The database of a service on {{ $labels.job }} has lost confirmed writes."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthdatabaselostwrites

      - alert: BerthPlacementsNearLimit
        expr: |
          max by (namespace, job) (
            sum by (namespace, job, instance) (berth_placements)
            / on (namespace, job, instance) berth_placements_limit) >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has {{ $value | humanizePercentage }} of its limit of placements."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthplacementsnearlimit

      - alert: BerthKindWithoutMembers
        # The last value bridges a restart of all servers.
        expr: last_over_time((max by (namespace, job, kind) (berth_kind_eligible_members))[10m:15s]) == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The kind {{ $labels.kind }} of {{ $labels.job }} has no eligible member."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthkindwithoutmembers

      - alert: BerthRequestsFailing
        expr: |
          sum by (namespace, job, method) (rate(berth_requests_total{result!="served"}[5m]))
          / sum by (namespace, job, method) (rate(berth_requests_total[5m])) > 0.05
          and sum by (namespace, job, method) (increase(berth_requests_total{result!="served"}[5m])) >= 10
        for: 6m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.method }} requests to {{ $labels.job }} fail."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthrequestsfailing

      - alert: BerthIdentitiesBlocked
        expr: max by (namespace, job) (max_over_time(berth_blocks{by="berth"}[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} keeps blocking {{ $value }} identities that crash."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthidentitiesblocked

      - alert: BerthBackupOld
        expr: |
          time() - max by (namespace, job) (max_over_time(berth_backup_due_timestamp_seconds[1d])) > 0
          and on (namespace, job) berth_backup_due_timestamp_seconds
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The backup of {{ $labels.job }} is overdue by {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthbackupold

      - alert: BerthLogLinesDropped
        expr: increase(berth_log_lines_dropped_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has dropped lines of its {{ $labels.log }} log."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthloglinesdropped

      - alert: BerthSnapshotsFailing
        expr: increase(berth_snapshot_failures_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} lacks a resource to write a snapshot."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthsnapshotsfailing

      - alert: BerthConnectionsEvicted
        expr: increase(berth_client_connections_evicted_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} closes client connections because it is at its limit."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthconnectionsevicted

      - alert: BerthAgentRestarts
        expr: sum by (namespace, job, instance) (increase(berth_agent_restarts_total[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "The agent {{ $labels.instance }} has restarted its service."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagentrestarts

      - alert: BerthAgentHooksFailing
        expr: sum by (namespace, job, instance) (rate(berth_agent_hook_failures_total[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The agent {{ $labels.instance }} has failing hooks."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagenthooksfailing

      - alert: BerthAgentDatabaseFailing
        expr: sum by (namespace, job, instance) (rate(berth_agent_database_check_failures_total[2m])) > 0.1
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "The service of the agent {{ $labels.instance }} cannot write to its database."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagentdatabasefailing

      - alert: BerthAgentRequestsFailing
        expr: |
          sum by (namespace, job, instance) (rate(berth_agent_errors_total{status=~"5.."}[5m]))
          / sum by (namespace, job, instance) (rate(berth_agent_requests_total[5m])) > 0.01
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The agent {{ $labels.instance }} fails more than 1% of its requests."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagentrequestsfailing

      - alert: BerthAgentTLSFilesUnusable
        expr: berth_agent_tls_files_usable == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The agent {{ $labels.instance }} cannot use its TLS files."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagenttlsfilesunusable

      - alert: BerthAgentTrustDiffers
        # An agent's labels do not name its cluster, so any one server with the same files matches.
        expr: |
          count by (namespace, job, instance) (
            berth_agent_trust_info{ca!=""} unless on (ca, crl) (
              label_replace(berth_setting_info{setting="tls-ca"}, "ca", "$1", "value", "(.*)")
              * on (namespace, job, instance) group_left (crl)
              label_replace(berth_setting_info{setting="tls-crl"}, "crl", "$1", "value", "(.*)")))
          and on () last_over_time(berth_setting_info{setting="tls-ca"}[10m])
          or count by (namespace, job, instance) (berth_agent_trust_weaker == 1)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The agent {{ $labels.instance }} has other CAs, roles or revocations than the servers."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagenttrustdiffers

      - alert: BerthJobsStuck
        # A job that hangs adds a count every ten minutes.
        # A stuck job may be retried only once an hour. increase would miss the first count of a new series.
        expr: |
          sum by (namespace, job, kind, name) (
            increase(berth_agent_job_attempts_total{result="stuck"}[70m]) > 0
            or (berth_agent_job_attempts_total{result="stuck"} unless last_over_time(berth_agent_job_attempts_total{result="stuck"}[10m] offset 70m)))
        labels:
          severity: warning
        annotations:
          summary: "A job or message {{ $labels.name }} of {{ $labels.kind }} keeps failing, or hangs."
          runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthjobsstuck
