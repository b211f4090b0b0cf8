//go:build linux

package deploytest

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// serveStatefulSet starts an API server that has only the release's StatefulSet, and returns its URL.
func serveStatefulSet(t *testing.T, annotations, status string) string {
	responses := map[string]string{
		"/version": `{"major":"1","minor":"34","gitVersion":"v1.34.0"}`,
		"/api":     `{"versions":["v1"]}`,
		"/apis": `{"groups":[{"name":"apps","versions":[{"groupVersion":"apps/v1","version":"v1"}]},
			{"name":"policy","versions":[{"groupVersion":"policy/v1","version":"v1"}]}]}`,
		"/apis/policy/v1": `{"groupVersion":"policy/v1",
			"resources":[{"name":"poddisruptionbudgets","kind":"PodDisruptionBudget","namespaced":true}]}`,
		"/api/v1": `{"groupVersion":"v1","resources":[{"name":"pods","kind":"Pod","namespaced":true},
			{"name":"configmaps","kind":"ConfigMap","namespaced":true}, {"name":"services","kind":"Service","namespaced":true},
			{"name":"serviceaccounts","kind":"ServiceAccount","namespaced":true}]}`,
		"/apis/apps/v1": `{"groupVersion":"apps/v1","resources":[{"name":"statefulsets","kind":"StatefulSet","namespaced":true}]}`,
		"/apis/apps/v1/namespaces/shop/statefulsets/berth": `{"apiVersion":"apps/v1","kind":"StatefulSet",
			"metadata":{"name":"berth","annotations":{` + annotations + `}},"spec":{"replicas":3},"status":{` + status + `}}`,
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		response, ok := responses[req.URL.Path]
		if !ok {
			http.NotFound(w, req)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, response)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// An upgrade without --reuse-values has the default of bootstrap again.
func TestChart_UpgradeWithdrawsBootstrap(t *testing.T) {
	const formed = `berth/formed: "true"`
	for name, c := range map[string]struct {
		annotations, status string
		mayBootstrap        bool
	}{
		"no pod has been ready":       {``, `"replicas":3`, true},
		"the cluster runs":            {``, `"readyReplicas":3`, false},
		"all pods have been replaced": {`"berth/formed":"true"`, `"replicas":3`, false},
	} {
		url := serveStatefulSet(t, c.annotations, c.status)
		verb := "template --is-upgrade --dry-run=server --disable-openapi-validation " +
			"--namespace shop --kubeconfig /dev/null --kube-apiserver " + url
		manifests := must(t, helm(verb, "insecure=true"))
		if strings.Contains(manifests, "expect:") != c.mayBootstrap || strings.Contains(manifests, formed) == c.mayBootstrap {
			t.Errorf("%s: want expect %t, and otherwise the annotation, in\n%s", name, c.mayBootstrap, manifests)
		}
	}
}
