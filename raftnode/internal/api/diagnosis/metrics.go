package diagnosis

import "github.com/prometheus/client_golang/prometheus"

const (
	// KindMembersMetric is the metric of this package whose labels name kinds.
	KindMembersMetric = "berth_kind_eligible_members"
	kindSeriesMax     = 100
)

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

var (
	descLimit       = desc("berth_placements_limit", "The limit on placements while this server leads: the smallest --max-placements among the servers.")
	descKindMembers = desc(KindMembersMetric,
		"Members that are eligible for a kind, even if they are full, for the 100 kinds in use that have the fewest. "+
			"Absent for a certificate that is limited to kinds.", "kind")
	descBlocks = desc("berth_blocks", "Blocked members and identities, by who set the block: berth or operator.", "by")
	descTLS    = desc("berth_tls_files_usable",
		"1 if the TLS files can be loaded, the certificate is valid and the CRL is current, otherwise 0. Absent without TLS.")
	descSetting = desc("berth_setting_info", "1 for the value of each setting that must be equal on all servers.", "setting", "value")
	descRenewal = desc("berth_certificate_renewal_due_timestamp_seconds",
		"When a certificate should have been renewed, in seconds since the Unix epoch, "+
			"for the first 10 among this server, its CAs and its callers. Absent without TLS.", "caller")
	descDiverged = desc("berth_replicas_differing",
		"Servers whose state differs from this one's at the same log index. Only the leader compares them.")
	descLostWrites = desc("berth_kinds_with_lost_writes",
		"Kinds for which a member has reported in the past hour that the database has lost confirmed writes.")
	descBackup = desc("berth_backup_timestamp_seconds",
		"When this server last sent a backup, in seconds since the Unix epoch, or 0. Aggregate with max.")
	descBackupDue = desc("berth_backup_due_timestamp_seconds",
		"When the next backup is overdue, as far as this server knows, in seconds since the Unix epoch. "+
			"Aggregate with max. Absent if the age of backups is not limited.")
)

// Describe implements [prometheus.Collector].
func (m *Monitor) Describe(ch chan<- *prometheus.Desc) {
	m.requests.total.Describe(ch)
	for _, d := range []*prometheus.Desc{
		descLimit, descKindMembers, descBlocks, descTLS, descSetting,
		descRenewal, descDiverged, descLostWrites, descBackup, descBackupDue,
	} {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (m *Monitor) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	m.requests.total.Collect(ch)
	report := m.Report()
	gauge(descLimit, float64(m.config.PlacementsMax()))
	gauge(descBackup, float64(report.LastBackupUnixMs/1000))
	gauge(descDiverged, float64(len(m.divergedServers())))
	for setting, value := range report.Settings {
		gauge(descSetting, 1, setting, value)
	}
	for _, e := range report.Expiries {
		gauge(descRenewal, float64(e.DueUnix), e.Caller)
	}
	if m.config.TLSProblem != nil {
		usable := 0.0
		if report.TlsProblem == "" {
			usable = 1
		}
		gauge(descTLS, usable)
	}
	v := m.config.View()
	if v == nil {
		return
	}
	if m.config.BackupAgeMax() > 0 {
		gauge(descBackupDue, float64(m.backupDue(report.LastBackupUnixMs).Unix()))
	}
	gauge(descLostWrites, float64(len(kindsWithLostWrites(v))))
	automatic := automaticBlocks(v, func(string) bool { return true })
	gauge(descBlocks, float64(automatic), "berth")
	gauge(descBlocks, float64(v.BlockCount()-automatic), "operator")
	kinds := m.kindsInUse(v, report.Requests)
	for _, k := range kinds[:min(len(kinds), kindSeriesMax)] {
		gauge(descKindMembers, float64(k.eligible), k.kind)
	}
}
