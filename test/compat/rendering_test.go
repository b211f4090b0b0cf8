package compat

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// installations are the values with which both charts are rendered.
var installations = map[string]string{
	"insecure": "insecure=true,replicas=5,bootstrap=false,config.timing=wan",
	"secret":   "tls.secretName=s,tls.crl.configMapName=c,tls.caBundle.secretName=b,resources.limits.memory=4Gi",
	"issuer":   "tls.certManager.issuerRef.name=i,serviceMonitor.enabled=true,backup.enabled=true,backup.claimName=c",
	"restore":  "insecure=true,replicas=0,backup.claimName=c,restore.from=latest",
}

// checkRendering verifies that every field that the release's chart renders keeps its value.
func checkRendering(t *testing.T, release, tree *version) {
	observe := func(v *version) facts {
		f := facts{}
		for name, values := range installations {
			chart := filepath.Join(v.src, "deploy/helm/berth")
			text := output(t, exec.Command("helm", "template", "berth", chart, "--kube-version=1.30.0", "--set", "image.repository=berth,image.tag=1,"+values))
			for d := yaml.NewDecoder(bytes.NewReader(text)); ; {
				var object map[string]any
				err := d.Decode(&object)
				if err == io.EOF {
					break
				}
				must(t, err)
				metadata, _ := object["metadata"].(map[string]any)
				addFields(f, fmt.Sprint(name, ": ", object["kind"], "/", metadata["name"]), object)
			}
		}
		// These follow from the chart's version, and from the other fields.
		maps.DeleteFunc(f, func(fact string, _ bool) bool {
			return strings.Contains(fact, "helm.sh/chart") || strings.Contains(fact, "checksum")
		})
		return f
	}
	expect(t, "rendered chart", observe(release), observe(tree), 500)
}

// addFields identifies the elements of a list by their names, so that a chart can insert one.
func addFields(f facts, path string, value any) {
	switch value := value.(type) {
	case map[string]any:
		for key, field := range value {
			addFields(f, path+"."+key, field)
		}
	case []any:
		for _, element := range value {
			object, _ := element.(map[string]any)
			addFields(f, fmt.Sprintf("%s[%v]", path, object["name"]), element)
		}
	default:
		for line := range strings.SplitSeq(fmt.Sprint(value), "\n") { // a file in a ConfigMap may grow
			f.add("%s has %s", path, line)
		}
	}
}
