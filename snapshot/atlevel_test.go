package snapshot

import "testing"

func TestAtLevel(t *testing.T) {
	for _, tt := range []struct{ state, reader, want uint32 }{
		{1, 0, 1}, {2, 0, 1}, {3, 0, 1}, {3, 1, 1}, {3, 2, 2}, {3, 3, 3}, {2, 3, 2},
		{4, 0, 1}, {4, 2, 2}, {4, 3, 3}, {4, 4, 4}, {5, 1, 1}, {5, 4, 4}, {5, 5, 5},
		{6, 1, 1}, {6, 5, 5}, {6, 6, 6},
		{7, 1, 7}, // an unknown level
	} {
		e := NewEditor(Empty())
		e.SetCluster(Cluster{ID: "c", Seed: 1, FeatureLevel: tt.state})
		v := e.Publish()
		got := v.AtLevel(tt.reader)
		if got.Cluster.FeatureLevel != tt.want || v.Cluster.FeatureLevel != tt.state || got.Digest() != got.RecomputeDigest() {
			t.Errorf("%+v: got level %d and the original has %d, want the original unchanged", tt, got.Cluster.FeatureLevel, v.Cluster.FeatureLevel)
		}
	}
}
