package serving

import (
	"strings"
	"testing"

	"github.com/berth/berth/raftnode/internal/peers/levels"
)

func TestLevelError(t *testing.T) {
	for _, tt := range []struct {
		census levels.Census
		level  uint32
		want   string
	}{
		{levels.Census{"s1": 4, "s2": 1, "s3": 0}, 3, "First finish upgrading and starting the servers (s2, s3)"},
		{levels.Census{"s1": 4, "s2": 3}, 4, "(s2), then run: berth upgrade finalize"},
		{levels.Census{"s1": 4, "s2": 4}, 4, "First run: berth upgrade finalize"},
	} {
		if got := levelError(tt.census, tt.level, "a feature").Error(); !strings.HasSuffix(got, tt.want) {
			t.Errorf("level %d with %v: got %q, want the suffix %q", tt.level, tt.census, got, tt.want)
		}
	}
}
