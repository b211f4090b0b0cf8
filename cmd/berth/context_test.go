package main

import (
	"strings"
	"testing"

	"github.com/berth/berth/cmd/internal/cli"
)

func TestContextUse_WarnsOfVariables(t *testing.T) {
	for _, test := range []struct {
		variable, value, args string
		warns                 bool
	}{
		{"BERTH_SERVER", "dev:7420", "prod", true},
		{"BERTH_SERVER", "s1:7420,dev:7420", "prod", true},
		{"BERTH_SERVER", "s2:7420", "prod", false},
		{"BERTH_SERVER", "", "prod", false},
		{"BERTH_SERVER", "dev:7420", "none", false},
		{"BERTH_SERVER", "dev:7420", "prod -o json", false},
		{"BERTH_CONTEXT", "dev", "prod", true},
		{"BERTH_CONTEXT", "prod", "none", true},
		{"BERTH_CONTEXT", "prod", "prod", false},
		{"BERTH_CLUSTER", "other", "prod", true},
		{"BERTH_TLS_CERT", "dev.crt", "prod", true},
		{"BERTH_TLS_KEY", "dev.key", "prod", true},
		{"BERTH_TLS_CA", "dev.crt", "prod", true},
		{"BERTH_TLS_CA", "", "prod", false},
	} {
		t.Run(test.variable+"="+test.value+" "+test.args, func(t *testing.T) {
			t.Setenv("XDG_CONFIG_HOME", t.TempDir())
			var stdout, stderr strings.Builder
			berth := func(command string) {
				stderr.Reset()
				if status := run(t.Context(), &cli.App{Out: &stdout, Err: &stderr}, strings.Fields(command)); status != 0 {
					t.Fatalf("berth %s: got the status %d, want 0: %s", command, status, &stderr)
				}
			}
			berth("context set prod --server s1:7420,s2:7420")
			t.Setenv(test.variable, test.value)
			berth("context use " + test.args)
			want := ""
			if test.warns {
				want = "warning: " + test.variable + " in the environment overrides the context; run unset " + test.variable + "\n"
			}
			if got := stderr.String(); got != want {
				t.Errorf("got %q on standard error, want %q", got, want)
			}
		})
	}
}
