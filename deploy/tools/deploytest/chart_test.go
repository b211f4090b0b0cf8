//go:build linux

package deploytest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestChart_InvalidValues(t *testing.T) {
	for values, want := range map[string]string{
		"replicas=3":                                   "set exactly one of tls.secretName",
		"insecure=true,tls.secretName=s":               "set exactly one of tls.secretName",
		"insecure=true,image.repository=":              "set image.repository",
		"insecure=true,replicas=10":                    "replicas",
		"insecure=true,replicaCount=5":                 "replicaCount",
		"insecure=true,config.expect=1":                "config.expect cannot be set",
		"tls.secretName=s,serviceMonitor.enabled=true": "set serviceMonitor.secretName",
	} {
		_, err := output(helm("template", values))
		_, message, _ := strings.Cut(fmt.Sprint(err), "\n") // without the command line
		wantText(t, message, want)
	}
}

func TestChart(t *testing.T) {
	startControlPlane(t)
	t.Run("Valid", testValid)
	t.Run("Lifecycle", testLifecycle)
}

// testValid has kube-apiserver validate every optional part of the chart.
func testValid(t *testing.T) {
	must(t, exec.Command("helm", "lint", "--strict", filepath.Join(repository, "deploy/helm/berth"), "--set", "insecure=true,image.repository=r,image.tag=t"))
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
