package stored

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/snapshot"
)

// This file checks what feature level 8 has added: the revocations and the cluster's settings.
// ../compat/data_test.go has written them in two phases. The servers of the first phase had a read lease of 8s,
// and have saved saved.berth. The servers of the second had 3s, which only the logs record.

func TestCluster_KeepsRevocationsAndSettings(t *testing.T) {
	forEachRelease(t, "0.15.0", func(t *testing.T, r release) {
		l, _ := r.open(t)
		for _, s := range l.StartServers(3, keepPlacements...) { // the flags do not set the read lease
			s.AwaitReady()
			if series := `berth_setting_info{setting="read-lease",value="3s"}`; s.Metric(series) != 1 {
				t.Errorf("%s has not adopted the cluster's setting: it lacks %s", s.Name, series)
			}
		}
		runJSON(l, "snapshot", "save", "continued.berth")
		state := readSnapshot(l, "continued.berth")
		wantSetting(t, state, "read-lease=3s")

		certificates, err := filepath.Glob(l.Path("revoked/*.crt"))
		must(t, err)
		wantRevoked(t, state, certificates...)
	})
}

func TestRestore_KeepsRevocationsAndSettings(t *testing.T) {
	forEachRelease(t, "0.15.0", func(t *testing.T, r release) {
		l, _ := r.open(t)
		runJSON(l, "snapshot", "restore", "saved.berth", "--name=s1", "--data-dir=restored")
		runJSON(l, "snapshot", "save", "restored.berth", "--data-dir=restored")
		state := readSnapshot(l, "restored.berth")
		wantSetting(t, state, "read-lease=8s")
		// The removal of a server has revoked the first certificate, and a list the second.
		wantRevoked(t, state, l.Path("revoked/removed1.crt"), l.Path("revoked/revoked1.crt"))
	})
}

func readSnapshot(l *proctest.Lab, name string) *snapshot.View {
	state, err := snapshot.Decode(strings.NewReader(l.Read(name)))
	l.Must(err)
	return state
}

func wantSetting(t *testing.T, state *snapshot.View, setting string) {
	t.Helper()
	if got := state.Cluster.ServerSettings; !slices.Contains(strings.Fields(got), setting) {
		t.Errorf("got the settings %q, want %s", got, setting)
	}
}

// wantRevoked checks that the state revokes the certificates in the files.
func wantRevoked(t *testing.T, state *snapshot.View, files ...string) {
	t.Helper()
	if len(files) == 0 {
		t.Fatal("the release has no revoked certificates")
	}
	isRevoked := map[string]bool{}
	for id := range state.Revoked() {
		_, serial := id.Split()
		isRevoked[serial] = true
	}
	for _, file := range files {
		certificate, err := mtls.ReadCertificate(file)
		must(t, err)
		if serial := fmt.Sprintf("%X", certificate.SerialNumber); !isRevoked[serial] {
			t.Errorf("%s: got the revoked serial numbers %q, want %s too", filepath.Base(file), slices.Sorted(maps.Keys(isRevoked)), serial)
		}
	}
}
