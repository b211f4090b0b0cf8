//go:build system && linux

package raftnode_test

import (
	"os/exec"
	"testing"
)

func TestSystemAlertRules(t *testing.T) {
	promtool := exec.Command("promtool", "test", "rules", "../deploy/monitoring/alerts_test.yml", "../deploy/monitoring/service-alerts_test.yml")
	if out, err := promtool.CombinedOutput(); err != nil {
		t.Fatalf("promtool, from the Debian package prometheus: %v\n%s", err, out)
	}
}
