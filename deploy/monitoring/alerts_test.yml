# Run with: promtool test rules alerts_test.yml
# The series have one value a minute. A check without exp_alerts expects no alert.
rule_files: [alerts.yml]
tests:
  - name: pending placements count towards the limit, and servers do not add up
    interval: 1m
    input_series:
      - series: 'berth_placements{job="berth", instance="s1", phase="settled"}'
        values: 70+0x30
      - series: 'berth_placements{job="berth", instance="s1", phase="pending"}'
        values: 9+0x10 10+0x20
      - series: 'berth_placements_limit{job="berth", instance="s1"}'
        values: 100+0x30
      - series: 'berth_placements{job="berth", instance="s2", phase="settled"}'
        values: 70+0x30
      - series: 'berth_placements_limit{job="berth", instance="s2"}'
        values: 100+0x30
    alert_rule_test:
      - {alertname: BerthPlacementsNearLimit, eval_time: 10m}
      - alertname: BerthPlacementsNearLimit
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: berth}
            exp_annotations:
              summary: berth has 80% of its limit of placements.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthplacementsnearlimit

  - name: alarms pile up, and only the leader reports how late they are
    interval: 1m
    input_series:
      - series: 'berth_alarm_overdue_seconds{job="berth", instance="s1"}'
        values: 0+60x10
      - series: 'berth_alarm_overdue_seconds{job="berth", instance="s2"}'
        values: 0+0x10
      - series: 'berth_alarms{job="berth", instance="s1"}'
        values: 78+1x10
      - series: 'berth_alarms_limit{job="berth", instance="s1"}'
        values: 100+0x10
    alert_rule_test:
      - {alertname: BerthAlarmOverdue, eval_time: 6m}
      - alertname: BerthAlarmOverdue
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: berth}
            exp_annotations:
              summary: An alarm of berth is 10m 0s late.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthalarmoverdue
      - {alertname: BerthAlarmsNearLimit, eval_time: 6m}
      - alertname: BerthAlarmsNearLimit
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: berth}
            exp_annotations:
              summary: berth has 88% of its limit of alarms.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthalarmsnearlimit

  - name: one kind loses its members, and a lagging server does not count
    interval: 1m
    input_series:
      - series: 'berth_kind_eligible_members{job="berth", instance="s1", kind="cart"}'
        values: 2 0 2 2 0+0x10
      - series: 'berth_kind_eligible_members{job="berth", instance="s1", kind="room"}'
        values: 3+0x14
      - series: 'berth_kind_eligible_members{job="berth", instance="s2", kind="room"}'
        values: 0+0x14
    alert_rule_test:
      - {alertname: BerthKindWithoutMembers, eval_time: 1m}
      - alertname: BerthKindWithoutMembers
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: berth, kind: cart}
            exp_annotations:
              summary: The kind cart of berth has no eligible member.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthkindwithoutmembers

  - name: many lookups do not hide failing placements, and a low share or a few errors do not fire
    interval: 1m
    input_series:
      - series: 'berth_requests_total{job="berth", instance="s1", method="Lookup", result="served"}'
        values: 0+1000000x30
      - series: 'berth_requests_total{job="berth", instance="s1", method="Lookup", result="OVERLOADED"}'
        values: 0+100x30
      - series: 'berth_requests_total{job="berth", instance="s1", method="Place", result="served"}'
        values: 0+60x30
      - series: 'berth_requests_total{job="berth", instance="s1", method="Place", result="LIMIT_REACHED"}'
        values: 0+60x30
      - series: 'berth_requests_total{job="berth", instance="s1", method="Remove", result="NO_LEADER"}'
        values: 0+1x30
    alert_rule_test:
      - alertname: BerthRequestsFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: berth, method: Place}
            exp_annotations:
              summary: 50% of the Place requests to berth fail.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthrequestsfailing

  - name: the errors of one failover do not fire
    interval: 1m
    input_series:
      - series: 'berth_requests_total{job="berth", instance="s1", method="Place", result="served"}'
        values: 0+60x30
      - series: 'berth_requests_total{job="berth", instance="s1", method="Place", result="NO_LEADER"}'
        values: 0+0x5 500+0x25
    alert_rule_test:
      - {alertname: BerthRequestsFailing, eval_time: 7m}
      - {alertname: BerthRequestsFailing, eval_time: 10m}
      - {alertname: BerthRequestsFailing, eval_time: 11m}
      - {alertname: BerthRequestsFailing, eval_time: 12m}

  - name: blocks that return fire, but not one short block or an operator's
    interval: 1m
    input_series:
      - series: 'berth_blocks{job="berth", instance="s1", by="berth"}'
        values: 0 1 0+0x18 2 0 0 2 0 0 2 0 0 2 0 0 2 0+0x10
      - series: 'berth_blocks{job="berth", instance="s1", by="operator"}'
        values: 5+0x45
    alert_rule_test:
      - {alertname: BerthIdentitiesBlocked, eval_time: 12m}
      - alertname: BerthIdentitiesBlocked
        eval_time: 33m
        exp_alerts:
          - exp_labels: {severity: warning, job: berth}
            exp_annotations:
              summary: berth keeps blocking 2 identities that crash.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthidentitiesblocked
      - {alertname: BerthIdentitiesBlocked, eval_time: 42m}

  - name: the newest backup counts, also while its server is down
    interval: 1m
    input_series:
      - series: 'berth_backup_due_timestamp_seconds{job="berth", instance="s1"}'
        values: 60+0x60 99999+0x10
      - series: 'berth_backup_due_timestamp_seconds{job="berth", instance="s2"}'
        values: 1800+0x5
    alert_rule_test:
      - {alertname: BerthBackupOld, eval_time: 25m}
      - alertname: BerthBackupOld
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: berth}
            exp_annotations:
              summary: The backup of berth is overdue by 20m 0s.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthbackupold
      - {alertname: BerthBackupOld, eval_time: 65m}

  - name: a restart does not clear these alerts, and a repair does
    interval: 1m
    input_series:
      - series: 'berth_certificate_renewal_due_timestamp_seconds{job="berth", instance="s1", caller="shop"}'
        values: 60+0x20 stale 60+0x8 99999+0x20
      - series: 'berth_setting_info{job="berth", instance="s1", setting="timing", value="wan"}'
        values: 1+0x20 stale 1+0x8
      - series: 'berth_setting_info{job="berth", instance="s2", setting="timing", value="lan"}'
        values: 1+0x50
      - series: 'berth_replicas_differing{job="berth", instance="s1"}'
        values: 1+0x20 stale 0 1+0x7 0+0x20
    alert_rule_test:
      - alertname: BerthRenewalOverdue
        eval_time: 22m
        exp_alerts:
          - exp_labels: {job: berth, severity: warning, caller: shop}
            exp_annotations:
              summary: "The certificate of shop expires soon."
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthrenewaloverdue
      - {alertname: BerthRenewalOverdue, eval_time: 45m}
      - alertname: BerthSettingsDiffer
        eval_time: 22m
        exp_alerts:
          - exp_labels: {job: berth, severity: warning, setting: timing}
            exp_annotations:
              summary: "--timing differs among the servers of berth."
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthsettingsdiffer
      - {alertname: BerthSettingsDiffer, eval_time: 45m}
      - alertname: BerthReplicasDiffer
        eval_time: 22m
        exp_alerts:
          - exp_labels: {job: berth, severity: critical}
            exp_annotations:
              summary: "The servers of berth have different states."
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthreplicasdiffer
      - {alertname: BerthReplicasDiffer, eval_time: 45m}

  - name: unusable TLS files fire until they are repaired
    interval: 1m
    input_series:
      - series: 'berth_tls_files_usable{job="berth", instance="s1"}'
        values: 1 0+0x130 1+0x10
    alert_rule_test:
      - alertname: BerthCertificateUnusable
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: berth, instance: s1}
            exp_annotations:
              summary: s1 cannot use its TLS files.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthcertificateunusable
      - alertname: BerthCertificateUnusable
        eval_time: 120m
        exp_alerts:
          - exp_labels: {severity: warning, job: berth, instance: s1}
            exp_annotations:
              summary: s1 cannot use its TLS files.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthcertificateunusable
      - {alertname: BerthCertificateUnusable, eval_time: 135m}

  - name: a server's losses fire, and clear when they stop
    interval: 1m
    input_series:
      - series: 'berth_log_lines_dropped_total{job="berth", instance="s1", log="audit"}'
        values: 0+0x5 7+0x70
      - series: 'berth_log_lines_dropped_total{job="berth", instance="s1", log="server"}'
        values: 3+0x75
      - series: 'berth_snapshot_failures_total{job="berth", instance="s1"}'
        values: 0+0x5 1+0x70
      - series: 'berth_client_connections_evicted_total{job="berth", instance="s1"}'
        values: 0+0x5 9+0x70
    alert_rule_test:
      - alertname: BerthLogLinesDropped
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: berth, instance: s1, log: audit}
            exp_annotations:
              summary: s1 has dropped lines of its audit log.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthloglinesdropped
      - alertname: BerthSnapshotsFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: berth, instance: s1}
            exp_annotations:
              summary: s1 lacks a resource to write a snapshot.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthsnapshotsfailing
      - alertname: BerthConnectionsEvicted
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: berth, instance: s1}
            exp_annotations:
              summary: s1 closes client connections because it is at its limit.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthconnectionsevicted
      - {alertname: BerthLogLinesDropped, eval_time: 30m}
      - {alertname: BerthConnectionsEvicted, eval_time: 30m}
      - {alertname: BerthSnapshotsFailing, eval_time: 70m}

  - name: only an agent with failures alerts, and a client's mistakes do not count
    interval: 1m
    input_series:
      - series: 'berth_agent_restarts_total{job="docs", instance="a1", reason="exited"}'
        values: 0+0x5 1+0x40
      - series: 'berth_agent_restarts_total{job="docs", instance="a2", reason="exited"}'
        values: 3+0x45
      - series: 'berth_agent_database_check_failures_total{job="docs", instance="a1"}'
        values: 0+20x15 300+0x30
      - series: 'berth_agent_hook_failures_total{job="docs", instance="a1", hook="deactivate"}'
        values: 0+1x15 15+0x30
      - series: 'berth_agent_hook_failures_total{job="docs", instance="a2", hook="deactivate"}'
        values: 0+0x8 4+0x36
      - series: 'berth_agent_errors_total{job="docs", instance="a1", status="503"}'
        values: 0+2x15 30+0x30
      - series: 'berth_agent_errors_total{job="docs", instance="a2", status="404"}'
        values: 0+50x45
      - series: 'berth_agent_requests_total{job="docs", instance="a1"}'
        values: 0+100x45
      - series: 'berth_agent_requests_total{job="docs", instance="a2"}'
        values: 0+100x45
    alert_rule_test:
      - alertname: BerthAgentRestarts
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: docs, instance: a1}
            exp_annotations:
              summary: The agent a1 has restarted its service.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagentrestarts
      - {alertname: BerthAgentRestarts, eval_time: 40m}
      - alertname: BerthAgentHooksFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: docs, instance: a1}
            exp_annotations:
              summary: The agent a1 has failing hooks.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagenthooksfailing
      - {alertname: BerthAgentHooksFailing, eval_time: 40m}
      - alertname: BerthAgentDatabaseFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: docs, instance: a1}
            exp_annotations:
              summary: The service of the agent a1 cannot write to its database.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagentdatabasefailing
      - {alertname: BerthAgentDatabaseFailing, eval_time: 40m}
      - alertname: BerthAgentRequestsFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: docs, instance: a1}
            exp_annotations:
              summary: The agent a1 fails more than 1% of its requests.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagentrequestsfailing
      - {alertname: BerthAgentRequestsFailing, eval_time: 40m}

  - name: a kind stays without members while all servers restart, until a member joins
    interval: 1m
    input_series:
      - series: 'berth_kind_eligible_members{job="berth", instance="s1", kind="cart"}'
        values: 0+0x4 stale _ _ 0 0 1 1
    alert_rule_test:
      - alertname: BerthKindWithoutMembers
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: berth, kind: cart}
            exp_annotations:
              summary: The kind cart of berth has no eligible member.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthkindwithoutmembers
      - {alertname: BerthKindWithoutMembers, eval_time: 11m}

  - name: an agent's old CRL alerts, even if a cluster with another CA has the same revocations
    interval: 1m
    input_series:
      - series: 'berth_setting_info{job="berth", instance="s1", setting="tls-ca", value="A"}'
        values: 1+0x20
      - series: 'berth_setting_info{job="berth", instance="s1", setting="tls-crl", value="1 revoked"}'
        values: 1+0x20
      - series: 'berth_setting_info{job="test", instance="s1", setting="tls-ca", value="B"}'
        values: 1+0x20
      - series: 'berth_setting_info{job="test", instance="s1", setting="tls-crl", value="0 revoked"}'
        values: 1+0x20
      - series: 'berth_agent_trust_info{job="docs", instance="a1", ca="A", crl="0 revoked"}'
        values: 1+0x20
      - series: 'berth_agent_trust_info{job="docs", instance="a2", ca="A", crl="1 revoked"}'
        values: 1+0x20
      - series: 'berth_agent_trust_info{job="plain", instance="a3"}'
        values: 1+0x20
      - series: 'berth_agent_tls_files_usable{job="docs", instance="a1"}'
        values: 1+0x20
      - series: 'berth_agent_tls_files_usable{job="docs", instance="a2"}'
        values: 0+0x20
    alert_rule_test:
      - {alertname: BerthAgentTrustDiffers, eval_time: 4m}
      - alertname: BerthAgentTrustDiffers
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: docs, instance: a1}
            exp_annotations:
              summary: The agent a1 has other CAs, roles or revocations than the servers.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagenttrustdiffers
      - alertname: BerthAgentTLSFilesUnusable
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: docs, instance: a2}
            exp_annotations:
              summary: The agent a2 cannot use its TLS files.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagenttlsfilesunusable

  - name: an agent's weaker roles alert, unless they last only for a rollout
    interval: 1m
    input_series:
      - series: 'berth_agent_trust_weaker{job="docs", instance="a1"}'
        values: 1+0x20
      - series: 'berth_agent_trust_weaker{job="docs", instance="a2"}'
        values: 1+0x10 0+0x10
    alert_rule_test:
      - alertname: BerthAgentTrustDiffers
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: docs, instance: a1}
            exp_annotations:
              summary: The agent a1 has other CAs, roles or revocations than the servers.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthagenttrustdiffers

  - name: a stuck job fires from its first count until an hour without one, but failures do not
    interval: 1m
    input_series:
      - series: 'berth_agent_job_attempts_total{job="shop", instance="a1", kind="chat", name="answer", result="stuck"}'
        values: _x5 1+0x59 2+0x90
      - series: 'berth_agent_job_attempts_total{job="shop", instance="a1", kind="chat", name="title", result="failed"}'
        values: 0+5x155
    alert_rule_test:
      - {alertname: BerthJobsStuck, eval_time: 4m}
      - alertname: BerthJobsStuck
        eval_time: 6m
        exp_alerts: &stuck
          - exp_labels: {severity: warning, job: shop, kind: chat, name: answer}
            exp_annotations:
              summary: A job or message answer of chat keeps failing, or hangs.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthjobsstuck
      - {alertname: BerthJobsStuck, eval_time: 125m, exp_alerts: *stuck}
      - {alertname: BerthJobsStuck, eval_time: 140m}

  - name: lost writes fire at once, and for as long as a server reports them
    interval: 1m
    input_series:
      - series: 'berth_kinds_with_lost_writes{job="berth", instance="s1"}'
        values: 0x4 1x59 0x10
    alert_rule_test:
      - {alertname: BerthDatabaseLostWrites, eval_time: 4m}
      - alertname: BerthDatabaseLostWrites
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: berth}
            exp_annotations:
              summary: The database of a service on berth has lost confirmed writes.
              runbook_url: https://github.com/berth/berth/blob/main/docs/alerts.md#berthdatabaselostwrites
      - {alertname: BerthDatabaseLostWrites, eval_time: 66m}
