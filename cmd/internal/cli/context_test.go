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
		"berth/contexts.yaml": "contexts: {prod: {server: 'prod:1', tls-cert: c, tls-key: k, tls-ca: ca},\n" +
			"  pinned: {server: 'prod:1', cluster: P, tls-cert: c, tls-key: k, tls-ca: ca}}",
		"berth/ca": "prod",
		"copy":     "prod",
		"other":    "server: other:1",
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
		context, flag, value string
		want                 int
	}{
		{"prod", "server", "other:1", ExitUsage},
		{"prod", "server", "prod:1", 0},
		{"pinned", "server", "tunnel:1", 0},
		{"pinned", "tls-ca", "other", 0},
		{"pinned", "cluster", "Q", ExitUsage},
		{"pinned", "cluster", "", ExitUsage},
		{"pinned", "cluster", "P", 0},
		{"prod", "http-server", "other:2", ExitUsage},
		{"prod", "snapshot", "other", ExitUsage},
		{"prod", "snapshot", "", 0},
		{"prod", "config", "other", ExitUsage},
		{"prod", "tls-ca", "other", ExitUsage},
		{"prod", "tls-ca", "copy", 0},
		{"prod", "tls-cert", "other", 0},
	} {
		t.Run(tt.flag+"="+tt.value, func(t *testing.T) {
			t.Setenv(variable(tt.flag), tt.value)
			got, text := run("--context", tt.context)
			namesBoth := strings.Contains(text, "--context "+tt.context) && strings.Contains(text, variable(tt.flag))
			if got != tt.want || namesBoth != (got != 0) {
				t.Errorf("got status %d and %q, want %d", got, text, tt.want)
			}
			if got, text := run("--context", tt.context, "--"+tt.flag, tt.value); got != 0 {
				t.Errorf("as a flag: got status %d and %q, want 0", got, text)
			}
			t.Setenv("BERTH_CONTEXT", tt.context)
			if got, text := run(); got != 0 {
				t.Errorf("with BERTH_CONTEXT: got status %d and %q, want 0", got, text)
			}
		})
	}
}
