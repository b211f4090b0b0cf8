package switchnet

import (
	"strings"
	"testing"
)

func TestOpen_RejectsInvalidNames(t *testing.T) {
	for _, names := range [][]string{nil, {"a", "a"}, make([]string, HostsMax+1)} {
		if n, err := Open("", names, 1); err == nil {
			t.Errorf("%d hosts: no error", len(names))
			_ = n.Close()
		}
	}
	if _, err := Open("string", []string{"a"}, 1); err == nil || !strings.Contains(err.Error(), "veth") {
		t.Errorf("a kind that there is not: %v", err)
	}
}
