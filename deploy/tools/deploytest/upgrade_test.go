//go:build linux

package deploytest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// releasedChart returns a directory with the chart of the last release.
func releasedChart(t *testing.T) string {
	releases, err := os.ReadFile(filepath.Join(repository, "test/compat/releases.txt"))
	check(t, err)
	words := strings.Fields(string(releases))
	dir, commit := t.TempDir(), words[len(words)-1]
	must(t, exec.Command("sh", "-ec", `git -C "$0" archive "$1" | tar -xm -C "$2"`, repository, commit+":"+chartPath, dir))
	return dir
}

// chartWithSharedNodes returns the last release's chart, as it renders an installation whose servers
// an earlier chart let share a node.
func chartWithSharedNodes(t *testing.T) string {
	const condition = `(include "berth.keepsSharedNodes" .)`
	dir := releasedChart(t)
	path := filepath.Join(dir, "templates/_pod.tpl")
	template, err := os.ReadFile(path)
	check(t, err)
	wantText(t, string(template), condition)
	check(t, os.WriteFile(path, []byte(strings.Replace(string(template), condition, "true", 1)), 0o644))
	return dir
}

// helm upgrade --reuse-values takes its defaults from the installed chart.
func TestChart_OldDefaults(t *testing.T) {
	mixed := t.TempDir()
	check(t, os.CopyFS(mixed, os.DirFS(chartDir())))
	must(t, exec.Command("cp", filepath.Join(releasedChart(t), "values.yaml"), mixed))
	for _, values := range []string{
		"insecure=true",
		"tls.certManager.issuerRef.name=ca,serviceMonitor.enabled=true",
		"tls.certManager.issuerRef.name=ca,backup.enabled=true,backup.claimName=c,tls.crl.secretName=r,tls.caBundle.secretName=b",
		"insecure=true,replicas=0,restore.from=empty",
	} {
		if got, want := must(t, helmOf(mixed, "template", values)), must(t, helm("template", values)); got != want {
			t.Errorf("%s: with the old defaults, got:\n%s\nwant:\n%s", values, got, want)
		}
	}
}

// TestChart_Upgrade upgrades from the last release, with three servers that share two nodes.
func TestChart_Upgrade(t *testing.T) {
	startControlPlane(t)
	addNodes(t, "node-1", "node-2")
	r := newRelease(t)
	createSecret, _, _ := strings.Cut(manual(t, "kubernetes.md", "Install")[0], "helm ")
	must(t, r.shell(createSecret))
	must(t, helmOf(chartWithSharedNodes(t), "install", "tls.secretName=berth-tls", patientValues))
	founders := r.settle(3)
	background(t, r.client("shop", "host --name shop-1 --kinds cart"))

	r.step("the upgrade leaves no pod pending")
	wantText(t, must(t, helm("upgrade --reuse-values", "podAnnotations.version=next")), "Some servers share a node")
	wantReplaced(t, founders, r.settle(3))
	r.wantHistory(2, "berth-0", "berth-1", "berth-2")

	r.step("once the servers are apart, the next upgrade keeps them so")
	addNodes(t, "node-3")
	nodes := r.nodes()
	sharing := slices.IndexFunc(nodes, func(node string) bool { return strings.Count(fmt.Sprint(nodes), node) > 1 })
	must(t, kubectl(fmt.Sprint("delete pod berth-", sharing)))
	r.settle(3)
	r.upgrade()
	wantText(t, must(t, kubectl("get statefulset berth -o jsonpath={.spec.template.spec.affinity}")), "requiredDuringScheduling")
	wantReplaced(t, founders, r.settle(3))
	if nodes := r.nodes(); distinct(nodes) != 3 {
		t.Errorf("the servers run on %v, want three nodes", nodes)
	}
}
