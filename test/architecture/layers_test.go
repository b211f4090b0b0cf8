package architecture

import (
	"slices"
	"strings"
	"testing"
)

// layers lists the module's directories, lowest first. A package belongs to the longest entry that
// contains it. Outside its tests, it may import its own layer and lower ones.
var layers = []string{
	"placement", "snapshot", "fsm", "raftnode/lease",
	"lookupclient/apiv1", "internal", "placement/placementtest",
	"raftnode/internal/worker", "raftnode/internal/port", "raftnode/internal/consensus", "raftnode/internal/leader",
	"raftnode/internal/peers", "raftnode/internal/api", "raftnode/internal/httpapi", "raftnode",
	"lookupclient/internal", "lookupclient",
	"raftnode/raftnodetest", "raftnode/internal/consensus/grouptest", "raftnode/internal/nodetest", "lookupclient/lookuptest",
	"lookupclient/service/servicetest",
	"internal/proctest", "jepsen-lite", "cmd", "test",
}

// serverLayers must not be linked into an application.
var serverLayers = append(
	[]string{"snapshot", "fsm"},
	layers[slices.Index(layers, "raftnode/internal/worker"):slices.Index(layers, "raftnode")+1]...,
)

// forbidden lists the lower layers that a layer must not import.
var forbidden = map[string][]string{
	"raftnode/lease":        serverLayers,
	"lookupclient/apiv1":    serverLayers,
	"internal":              serverLayers,
	"lookupclient/internal": serverLayers,
	"lookupclient":          serverLayers,
}

// confined has the packages that only one directory may import. The logic for stored work would otherwise be written
// again beside its host, once for Go services and once for the agent.
var confined = map[string]string{
	"internal/keywork/runner":   "internal/keywork",
	"internal/keywork/jobcalls": "internal/keywork",
}

// layerOf returns the layer of a package, or "" if it has none.
func layerOf(name string) (layer string) {
	for _, l := range layers {
		if strings.HasPrefix(name+"/", l+"/") && len(l) > len(layer) {
			layer = l
		}
	}
	return layer
}

func mayImport(importer, imported string) bool {
	if dir, ok := confined[imported]; ok && !strings.HasPrefix(importer+"/", dir+"/") {
		return false
	}
	from, to := layerOf(importer), layerOf(imported)
	return slices.Index(layers, to) <= slices.Index(layers, from) && !slices.Contains(forbidden[from], to)
}

func TestImportDirections(t *testing.T) {
	for _, p := range packages(t) {
		isUngrouped := layerOf(p.name()) == "raftnode" && strings.HasPrefix(p.name(), "raftnode/internal/")
		if layerOf(p.name()) == "" || isUngrouped {
			t.Errorf("%s belongs to no layer", p.name())
		}
		for _, path := range p.Imports {
			if name, ours := strings.CutPrefix(path, module+"/"); ours && !mayImport(p.name(), name) {
				t.Errorf("%s must not import %s", p.name(), name)
			}
		}
	}
}

func TestImportDirectionsCanFail(t *testing.T) {
	for importer, imported := range map[string]string{
		"fsm":                    "internal/throttle",
		"lookupclient/httproute": "raftnode",
		"raftnode/internal/api":  "lookupclient",
		"raftnode":               "raftnode/raftnodetest",
		"lookupclient":           "raftnode/internal/consensus/storage",

		"cmd/internal/agent":   "internal/keywork/runner",
		"lookupclient/service": "internal/keywork/jobcalls",

		"raftnode/internal/consensus/raftgroup": "raftnode/internal/leader",
		"raftnode/internal/leader/offer":        "raftnode/internal/peers/read",
		"raftnode/internal/peers/peer":          "raftnode/internal/api/apimsg",
		"raftnode/internal/api/watch":           "raftnode/internal/httpapi",
	} {
		if mayImport(importer, imported) {
			t.Errorf("mayImport(%q, %q) = true, want false", importer, imported)
		}
	}
}
