package switchnet

import (
	"strings"
	"testing"
)

func TestOpen_RejectsInvalidNames(t *testing.T) {
	for _, names := range [][]string{nil, {"a", "a"}, make([]string, HostsMax+1)} {
		if n, err := Open("", names, 1); err == nil {
			t.Errorf("Open with %d hosts succeeded, want an error", len(names))
			_ = n.Close()
		}
	}
	if _, err := Open("string", []string{"a"}, 1); err == nil || !strings.Contains(err.Error(), "veth") {
		t.Errorf("Open with an unknown kind = %v, want an error that lists the kinds", err)
	}
}
