//go:build linux

package deploytest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

func TestChart_InvalidValues(t *testing.T) {
	for values, want := range map[string]string{
		"replicas=3":                                              "set exactly one of tls.secretName",
		"insecure=true,tls.secretName=s":                          "set exactly one of tls.secretName",
		"insecure=true,image.repository=":                         "set image.repository",
		"insecure=true,replicas=10":                               "replicas",
		"insecure=true,replicaCount=5":                            "replicaCount",
		"insecure=true,config.expect=1":                           "config.expect cannot be set",
		"insecure=true,config.member_ttl=5s":                      "config.member_ttl is unknown; did you mean member-ttl?",
		"insecure=true,config.ttl=5s":                             "config.ttl is unknown; the keys are",
		"insecure=true,resources.limits.memory=1GB":               "1GB is not a quantity",
		"tls.secretName=s,tls.requireRoles=false":                 "tls.grants; then remove this value",
		"insecure=true,tls.crl.secretName=s":                      "need TLS",
		"tls.secretName=s,tls.caBundle.key=k":                     "tls.caBundle: set exactly one of",
		"insecure=true,backup.enabled=true":                       "set backup.claimName",
		"insecure=true,restore.from=newest":                       "restore.from needs replicas=0",
		"tls.secretName=s,backup.enabled=true,backup.claimName=c": "set backup.secretName",
		"tls.secretName=s,serviceMonitor.enabled=true":            "set serviceMonitor.secretName",
	} {
		_, err := output(helm("template", values))
		_, message, _ := strings.Cut(fmt.Sprint(err), "\n") // without the command line
		wantText(t, message, want)
	}
}

func TestChart_Render(t *testing.T) {
	for _, tt := range []struct{ values, want string }{
		// The rows of the table in docs/install.md, and other spellings.
		{"resources.limits.memory=512Mi", "max-placements: 500000\n"},
		{"replicas=3", "max-placements: 3000000\n"},
		{"resources.limits.memory=3Gi", "max-placements: 15000000\n"},
		{"resources.limits.memory=1.5Gi", "max-placements: 6000000\n"},
		{"resources.limits.memory=1073741824", "max-placements: 3000000\n"},
		{"resources.limits.memory=256M", "max-placements: 238281\n"},
		{"resources.limits.memory=1e12", "max-placements: 50000000\n"},
		{"resources=null", "-headless\"]\n    expect:"},
		{"config.max-placements=7", "-headless\"]\n    max-alarms: 300000\n    max-placements: 7\n"},
		{"resources.limits.memory=3Gi", `max-alarms: 1500000`},
		{"config.read-leases=false", `read-leases: false`},
		{"env[0].name=BERTH_SERVER,env[0].value=mine", "fieldPath: metadata.name}\n            - name: BERTH_SERVER\n"},
		{"spread.nodes=ScheduleAnyway", `{"podAntiAffinity":{"preferredDuring`},
		{"affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey=rack", `[{"topologyKey":"rack"},{"labelSelector"`},
	} {
		wantText(t, must(t, helm("template", "insecure=true", tt.values)), tt.want)
	}
	wantText(t, must(t, helm("template", "tls.secretName=s,tls.requireRoles=true,tls.crl.secretName=revoked")),
		"tls-crl: /etc/berth/crl/ca.crl", "{name: crl, mountPath: /etc/berth/crl,", `secretName: "revoked"`)
}

// Without TLS, a server rejects a host that it does not know.
func TestChart_AllowedHosts(t *testing.T) {
	const services = `allowed-hosts: ["berth.shop.svc.cluster.local","berth.shop.svc","berth.shop","berth",` +
		`"berth-headless.shop.svc.cluster.local","berth-headless.shop.svc","berth-headless.shop","berth-headless"`
	render := func(values string) string {
		return must(t, exec.Command("helm", "template", "berth", chartDir(), "-n", "shop", "--set", "image.repository=r,image.tag=t,"+values))
	}
	for values, want := range map[string]string{
		"insecure=true": services + "]",
		"insecure=true,config.allowed-hosts={a.example,b.example}": services + `,"a.example","b.example"]`,
		`insecure=true,config.allowed-hosts=a.example\, b.example`: services + `,"a.example","b.example"]`,
		"tls.secretName=s,config.allowed-hosts=a.example":          `allowed-hosts: "a.example"`,
	} {
		manifests := render(values)
		wantText(t, manifests, want)
		if n := strings.Count(manifests, "allowed-hosts:"); n != 1 {
			t.Errorf("%s: got allowed-hosts %d times, want once", values, n)
		}
	}
}

// A server applies the ca.crl beside its CA file.
func TestChart_RevocationsBesideCA(t *testing.T) {
	const crl = `- secret: {name: "s", optional: true, items: [{key: ca.crl, path: ca.crl}]}`
	for values, volume := range map[string]string{"replicas=3": "tls", "tls.caBundle.configMapName=b": "ca"} {
		manifests := must(t, helm("template", "tls.secretName=s", values))
		wantText(t, manifests, "tls-ca: /etc/berth/"+volume+"/ca.crt")
		_, sources, _ := strings.Cut(manifests, "- name: "+volume+"\n")
		sources, _, _ = strings.Cut(sources, "- name: ")
		wantText(t, sources, crl)
	}
}

func TestChart_MetricsRole(t *testing.T) {
	wantText(t, must(t, helm("template", "tls.certManager.issuerRef.name=i,serviceMonitor.enabled=true")), `["berth-role:metrics"]`)
}

func TestChart_VersionLabel(t *testing.T) {
	long := "1.0.0-" + strings.Repeat("a", 50)
	for version, want := range map[string]string{"0.3.0+4c176b4": "0.3.0_4c176b4", long + "+b": long} {
		dir := t.TempDir()
		must(t, exec.Command("helm", "package", chartDir(), "--version", version, "-d", dir))
		wantText(t, must(t, helmOf(dir+"/berth-"+version+".tgz", "template", "insecure=true")), "helm.sh/chart: berth-"+want+"\n")
	}
}

// The alerts tell the clusters of one namespace apart by the label job.
func TestChart_JobLabel(t *testing.T) {
	job := func(release string) string {
		manifests := must(t, exec.Command("helm", "template", release, chartDir(), "--set", "image.repository=r,image.tag=t,insecure=true,serviceMonitor.enabled=true"))
		label := regexp.MustCompile(`jobLabel: (.*)`).FindStringSubmatch(manifests)[1]
		return regexp.MustCompile(`(?s)name: \S+-headless\n.*?` + regexp.QuoteMeta(label) + `: (\S+)`).FindStringSubmatch(manifests)[1]
	}
	if a, b := job("berth"), job("shop"); a != "berth" || b != "shop-berth" {
		t.Errorf("got the jobs %s and %s, want berth and shop-berth", a, b)
	}
}

func TestChart(t *testing.T) {
	startControlPlane(t)
	t.Run("Valid", testValid)
	t.Run("Dependency", testDependency)
	t.Run("Missing", testMissing)
	t.Run("Samples", func(t *testing.T) { createSamples(t, "--dry-run=server") })
	t.Run("Lifecycle", testLifecycle)
}

// testMissing names objects that do not exist.
func testMissing(t *testing.T) {
	must(t, kubectl("create secret generic s --from-literal=tls.crt=a --from-literal=tls.key=a --from-literal=ca.crt=a"))
	defer must(t, kubectl("delete secret s"))
	for values, want := range map[string]string{
		"tls.crl.configMapName=a":                                    `tls.crl: there is no ConfigMap "a"`,
		"tls.caBundle.secretName=a":                                  `tls.caBundle: there is no Secret "a"`,
		"backup.enabled=true,backup.claimName=c,backup.secretName=a": `backup.secretName: there is no Secret "a"`,
	} {
		wantText(t, must(t, helm("install --dry-run=server", "tls.secretName=s", values)), want)
	}
}

// testDependency installs a parent chart that creates the servers' Secret.
func testDependency(t *testing.T) {
	parent := t.TempDir()
	check(t, os.CopyFS(parent, fstest.MapFS{
		"Chart.yaml":            {Data: []byte(`{apiVersion: v2, name: shop, version: 1.0.0, dependencies: [{name: berth, version: "*", condition: berth.enabled}]}`)},
		"values.yaml":           {Data: []byte(`berth: {image: {repository: r, tag: t}, tls: {secretName: own}}`)},
		"templates/secret.yaml": {Data: []byte(`{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "own"}}`)},
	}))
	check(t, os.CopyFS(filepath.Join(parent, "charts/berth"), os.DirFS(chartDir())))
	for _, enabled := range []bool{true, false} {
		out := must(t, exec.Command("helm", "install", "shop", parent, "--dry-run=server", "--set", fmt.Sprint("berth.enabled=", enabled)))
		if got := strings.Contains(out, "kind: StatefulSet"); got != enabled {
			t.Errorf("berth.enabled=%t: got a StatefulSet: %t", enabled, got)
		}
	}
}

// testValid has kube-apiserver validate every optional part of the chart.
func testValid(t *testing.T) {
	must(t, exec.Command("helm", "lint", "--strict", chartDir(), "--set", "insecure=true,image.repository=r,image.tag=t"))
	must(t, exec.Command("kubectl", "create", "-f", filepath.Join(scratch, "crds")))
	must(t, kubectl("wait --for condition=Established crd --all --timeout "+patience.String()))
	validate := func(manifests string) (string, error) {
		cmd := kubectl("create --dry-run=server --validate=strict --warnings-as-errors -f -")
		cmd.Stdin = strings.NewReader(manifests)
		return output(cmd)
	}
	const scheduling = "nodeSelector.disk=ssd,tolerations[0].operator=Exists,priorityClassName=high,imagePullSecrets[0].name=pull," +
		"podLabels.team=a,podAnnotations.note=b,storage.className=fast,env[0].name=A,env[0].value=b,spread.zones=DoNotSchedule"
	for values, want := range map[string][]string{
		"insecure=true,serviceMonitor.enabled=true,replicas=1":                                    {"statefulset.apps/berth ", "servicemonitor"},
		"tls.secretName=s,serviceMonitor.enabled=true,serviceMonitor.secretName=m," + scheduling:  {"poddisruptionbudget", "service/berth-headless "},
		"tls.certManager.issuerRef.name=ca,serviceMonitor.enabled=true,serviceMonitor.labels.a=b": {"certificate.cert-manager.io/berth ", "certificate.cert-manager.io/berth-metrics "},
		"tls.certManager.issuerRef.name=ca,serviceMonitor.enabled=true,backup.enabled=true,backup.claimName=c,tls.caBundle.configMapName=b,tls.crl.secretName=r": {
			"certificate.cert-manager.io/berth-backup ", "cronjob.batch/berth-backup ",
		},
		"tls.secretName=s,serviceMonitor.enabled=true,serviceMonitor.secretName=m,tls.caBundle.secretName=b,replicas=0,restore.from=stdin,spread.nodes=ScheduleAnyway": {
			"job.batch/berth-restore ", "persistentvolumeclaim/data-berth-0 ",
		},
	} {
		manifests := must(t, helm("template", values))
		created, err := validate(manifests)
		check(t, err)
		wantText(t, created, want...)
		if _, err := validate(strings.Replace(manifests, "jobLabel:", "jobLable:", 1)); err == nil {
			t.Errorf("%s: kube-apiserver accepts a misspelled field", values)
		}
	}
}
