package cli

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// No variable leads a command away from the cluster in the flag --context.
func TestContext_Variables(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("XDG_CONFIG_HOME", dir)
	if err := os.Mkdir("berth", 0o700); err != nil {
		t.Fatal(err)
	}
	for path, text := range map[string]string{
		"berth/contexts.yaml": "contexts: {prod: {server: 'prod:1', cluster: P, tls-cert: c, tls-key: k, tls-ca: ca}}",
		"berth/ca":            "prod",
		"copy":                "prod",
		"other":               "server: other:1",
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := func(args ...string) (status int, stderr string) {
		var out strings.Builder
		a := &App{Out: &out, Err: &out}
		c := NewCommand("get", "", cobra.NoArgs, func(context.Context, []string) error { return nil })
		a.AddClientFlags(c)
		AddConfigFlag(c.Flags())
		c.Flags().StringSlice("http-server", nil, "")
		c.Flags().String("snapshot", "", "")
		status = a.Execute(t.Context(), a.NewRoot(c), append([]string{"get"}, args...))
		return status, out.String()
	}
	for _, tt := range []struct {
		flag, value string
		want        int
	}{
		{"server", "other:1", ExitUsage},
		{"server", "prod:1", 0},
		{"cluster", "Q", ExitUsage},
		{"cluster", "", ExitUsage},
		{"cluster", "P", 0},
		{"http-server", "other:2", ExitUsage},
		{"snapshot", "other", ExitUsage},
		{"snapshot", "", 0},
		{"config", "other", ExitUsage},
		{"tls-ca", "other", ExitUsage},
		{"tls-ca", "copy", 0},
		{"tls-cert", "other", 0},
	} {
		t.Run(tt.flag+"="+tt.value, func(t *testing.T) {
			t.Setenv(variable(tt.flag), tt.value)
			got, text := run("--context", "prod")
			namesBoth := strings.Contains(text, "--context prod") && strings.Contains(text, variable(tt.flag))
			if got != tt.want || namesBoth != (got != 0) {
				t.Errorf("got status %d and %q, want %d", got, text, tt.want)
			}
			if got, text := run("--context", "prod", "--"+tt.flag, tt.value); got != 0 {
				t.Errorf("as a flag: got status %d and %q, want 0", got, text)
			}
			t.Setenv("BERTH_CONTEXT", "prod")
			if got, text := run(); got != 0 {
				t.Errorf("with BERTH_CONTEXT: got status %d and %q, want 0", got, text)
			}
		})
	}
}
