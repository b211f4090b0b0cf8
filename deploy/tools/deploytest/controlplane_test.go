//go:build linux

package deploytest

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	apiServer = "https://127.0.0.1:6443"
	token     = "deploytest"
	namespace = "shop"
)

// startControlPlane runs etcd, kube-apiserver, the scheduler and the controllers that the chart
// relies on, and points helm and kubectl at them. The namespace enforces the restricted pod security
// standard. There are no nodes yet.
func startControlPlane(t *testing.T, moreControllers ...string) {
	dir := t.TempDir()
	file := func(name, content string) string {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
		return filepath.Join(dir, name)
	}
	key := file("accounts.key", must(t, exec.Command("openssl", "ecparam", "-genkey", "-noout", "-name", "prime256v1")))
	kubeconfig := file("kubeconfig", kubeconfigFor(apiServer))
	t.Setenv("KUBECONFIG", kubeconfig)
	for _, variable := range []string{"KUBECACHEDIR", "HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME"} {
		t.Setenv(variable, filepath.Join(dir, variable))
	}
	background(t, exec.Command("etcd", "--unsafe-no-fsync", "--data-dir", filepath.Join(dir, "etcd"), "--listen-client-urls", "http://127.0.0.1:2379",
		"--advertise-client-urls", "http://127.0.0.1:2379"))
	background(t, exec.Command("kube-apiserver", "--etcd-servers", "http://127.0.0.1:2379", "--cert-dir", dir,
		"--kubelet-preferred-address-types", "InternalIP", "--advertise-address", gateway.String(), "--service-cluster-ip-range", "10.78.0.0/24",
		"--token-auth-file", file("tokens.csv", token+",test,1,system:masters\n"), "--service-account-issuer", apiServer,
		"--service-account-key-file", key, "--service-account-signing-key-file", key))
	eventually(t, func() error { return call("GET", "/readyz", "", nil) })
	background(t, exec.Command("kube-controller-manager", "--kubeconfig", kubeconfig, "--leader-elect=false", "--secure-port=0",
		"--node-monitor-grace-period=1h", // the stand-in kubelet sends no heartbeats
		"--controllers", strings.Join(append(moreControllers,
			"statefulset,disruption,pvc-protection,serviceaccount,persistentvolume-binder,nodelifecycle,job,cronjob,garbagecollector"), ",")))
	background(t, exec.Command("kube-scheduler", "--kubeconfig", kubeconfig, "--leader-elect=false", "--secure-port=0"))
	check(t, call("POST", "/api/v1/namespaces",
		`{"metadata": {"name": "`+namespace+`", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}`, nil))
	eventually(t, func() error { return call("GET", core("serviceaccounts/default"), "", nil) })
}

func kubeconfigFor(server string) string {
	return fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": %q, "insecure-skip-tls-verify": true}}],
		"users": [{"name": "test", "user": {"token": %q}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": %q}}]}`, server, token, namespace)
}

// addNodes adds nodes, and waits until they can run pods.
func addNodes(t *testing.T, names ...string) {
	for _, name := range names {
		check(t, call("POST", "/api/v1/nodes", fmt.Sprintf(`{
			"metadata": {"name": %q, "labels": {"kubernetes.io/hostname": %[1]q, "topology.kubernetes.io/zone": "a"}},
			"status": {"capacity": {"cpu": "4", "memory": "16Gi", "pods": "110"},
				"conditions": [{"type": "Ready", "status": "True", "lastHeartbeatTime": %[2]q}]}}`, name, time.Now().UTC().Format(time.RFC3339)), nil))
	}
	eventually(t, func() error {
		if taints := must(t, kubectl("get nodes -o jsonpath={.items[*].spec.taints}")); taints != "" {
			return fmt.Errorf("the nodes have the taints %s", taints)
		}
		return nil
	})
}

// core returns the path of a resource of the core API in the namespace.
func core(resource string) string { return "/api/v1/namespaces/" + namespace + "/" + resource }

var errNotFound = errors.New("not found")

// The server's certificate is self-signed, and no other process shares the network namespace.
var apiClient = &http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}

// call sends a request to kube-apiserver, and decodes the response into result unless that is nil.
func call(method, path, body string, result any) error {
	req, err := http.NewRequest(method, apiServer+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := apiClient.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	switch {
	case resp.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s: %w", path, errNotFound)
	case resp.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text)
	case err != nil || result == nil:
		return err
	}
	return json.Unmarshal(text, result)
}

// helm returns a Helm command for the release "berth" of the chart, with an image and with values.
func helm(verb string, values ...string) *exec.Cmd { return helmOf(chartDir(), verb, values...) }

const chartPath = "deploy/helm/berth"

func chartDir() string { return filepath.Join(repository, chartPath) }

// helmOf is like helm, for any chart.
func helmOf(chart, verb string, values ...string) *exec.Cmd {
	args := append(strings.Fields(verb), "berth", chart)
	for _, value := range append([]string{"image.repository=registry.example.com/berth", "image.tag=test"}, values...) {
		args = append(args, "--set", value)
	}
	return exec.Command("helm", args...)
}

func kubectl(args string) *exec.Cmd { return exec.Command("kubectl", strings.Fields(args)...) }
