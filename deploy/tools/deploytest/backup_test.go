//go:build linux

package deploytest

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

const backupPage = "backup-restore.md"

// backUp follows the manual to turn on the chart's backups, and checks their retention.
func (r *release) backUp() {
	t := r.t
	r.step("the CronJob saves backups, and keeps the newest")
	must(t, r.shell(manual(t, backupPage, "Back up in Kubernetes")[0]))
	r.upgrade("backup.keep=2")
	for _, job := range []string{"second", "third"} {
		must(t, r.client("alice", "kind set "+job+" --strategy least-loaded"))
		must(t, kubectl("create job --from cronjob/berth-backup "+job))
		must(t, kubectl("wait --for condition=Complete job/"+job+" --timeout "+patience.String()))
	}
	claim := must(t, kubectl("get pvc berth-backups -o jsonpath={.metadata.uid}"))
	if files, _ := filepath.Glob(filepath.Join(r.dir, claim, "berth", "*.berth")); len(files) != 2 {
		t.Errorf("got the backups %q, want two", files)
	}
	verify := r.berth("snapshot", "verify", "-")
	verify.Stdin = strings.NewReader(must(t, r.exec(t, "berth-0", "snapshot", "save", "-")))
	must(t, verify)
	r.wantHistory(3)
}

// restore follows the manual to restore the newest backup.
func (r *release) restore() {
	t := r.t
	t.Log("the newest backup restores the cluster")
	for _, block := range manual(t, backupPage, "Restore in Kubernetes") {
		must(t, r.shell(block))
	}
	lost := r.cluster
	r.cluster, r.epochs = "", nil // the old member's placements end with its lease
	r.settle(3)
	if r.cluster == lost {
		t.Errorf("the restored cluster has the lost one's ID, %s", lost)
	}
	wantText(t, must(t, r.client("alice", "kind list")), "third")
	background(t, r.client("shop", "host --name shop-2 --kinds room"))
	wantEpochAbove(t, r.epoch("place", "room/1"), firstGenerationEnd)
}

// wantEpochAbove returns the epoch in text, which must be larger than floor.
func wantEpochAbove(t *testing.T, text string, floor uint64) uint64 {
	t.Helper()
	epoch, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
	if err != nil || epoch <= floor {
		t.Errorf("got the epoch %q, want one above %d", text, floor)
	}
	return epoch
}

// firstGenerationEnd is above all epochs of a cluster that was not restored.
const firstGenerationEnd = 1 << 48

// TestInstall_Backup follows the manual to back up and restore a server that requires roles.
func TestInstall_Backup(t *testing.T) {
	m := installPackage(t)
	admin := func(script string) string {
		t.Helper()
		return m.run("export BERTH_SERVER=127.0.0.1:7420 BERTH_TLS_CA=certs/ca.crt BERTH_TLS_CERT=certs/s1.crt BERTH_TLS_KEY=certs/s1.key BERTH_TIMEOUT=1m\n" + script)
	}
	m.run(`berth certs s1 --host 127.0.0.1
		` + installCertificate + `
		sed -i -E 's/^# (tls-)/\1/' /etc/berth/berth.yaml
		sed -i -E 's/^# (BERTH_TLS|BACKUP_KEEP)/\1/; s/KEEP=.*/KEEP=2/' /etc/default/berth-backup
		systemctl start berth`)
	m.run("systemd-analyze security --offline=true --threshold=20 /usr/lib/systemd/system/berth-backup.service")
	for _, block := range manual(t, backupPage, "Back up with the package") {
		m.run(block)
	}

	t.Log("the timer saves backups, and keeps the newest")
	admin(`systemctl start berth-backup
		berth kind set cart --strategy least-loaded
		mkdir /run/units/berth-backup.timer.d
		printf '[Timer]\nOnActiveSec=1s\nAccuracySec=1s\nRandomizedDelaySec=0\n' >/run/units/berth-backup.timer.d/soon.conf
		systemctl daemon-reload; systemctl restart berth-backup.timer`)
	eventually(t, func() error {
		return m.command("berth snapshot inspect /var/lib/berth-backup | grep least-loaded; systemctl is-active berth-backup | grep inactive").Run()
	})
	if got := m.run("stat -c '%U %a' /var/lib/berth-backup/*"); got != "berth 600\nberth 600\n" {
		t.Errorf("got backups with the owners and modes %q, want two that only berth can read", got)
	}

	epoch := func() string {
		return admin(`berth host --name shop-1 --kinds cart >/dev/null 2>&1 & trap "kill $!" EXIT
			until berth place cart/1 >/dev/null; do sleep 1; done
			berth lookup cart/1 -o json | sed -n 's/.*"epoch": "\(.*\)".*/\1/p'`)
	}
	t.Log("the newest backup restores the server")
	restore := manual(t, backupPage, "Restore with the package")
	m.run(restore[0] + restore[1])
	restored := wantEpochAbove(t, epoch(), firstGenerationEnd)
	wantText(t, admin("berth kind list"), "least-loaded")

	t.Log("without any backup, the epochs still grow")
	m.run(restore[0] + manual(t, backupPage, "Without any backup")[0])
	wantEpochAbove(t, epoch(), restored)

	t.Log("a purge stops the timer and keeps the backups")
	m.run(`link=/etc/systemd/system/timers.target.wants/berth-backup.timer
		test -L $link; dpkg --purge berth; test ! -L $link
		ls /var/lib/berth-backup/*.berth; ! systemctl is-active berth-backup.timer`)
}
