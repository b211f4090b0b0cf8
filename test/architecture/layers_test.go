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
	"raftnode/internal", "raftnode", "lookupclient/internal", "lookupclient",
	"raftnode/raftnodetest", "raftnode/internal/consensus/grouptest", "raftnode/internal/nodetest", "lookupclient/lookuptest",
	"lookupclient/service/servicetest",
	"internal/proctest", "jepsen-lite", "cmd", "test",
}

// serverLayers must not be linked into an application.
var serverLayers = []string{"snapshot", "fsm", "raftnode/internal", "raftnode"}

// forbidden lists the lower layers that a layer must not import.
var forbidden = map[string][]string{
	"raftnode/lease":        serverLayers,
	"lookupclient/apiv1":    serverLayers,
	"internal":              serverLayers,
	"lookupclient/internal": serverLayers,
	"lookupclient":          serverLayers,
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
	from, to := layerOf(importer), layerOf(imported)
	return slices.Index(layers, to) <= slices.Index(layers, from) && !slices.Contains(forbidden[from], to)
}

func TestImportDirections(t *testing.T) {
	for _, p := range packages(t) {
		if layerOf(p.name()) == "" {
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
	} {
		if mayImport(importer, imported) {
			t.Errorf("mayImport(%q, %q) = true, want false", importer, imported)
		}
	}
}
