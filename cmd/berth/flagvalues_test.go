package main

import (
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/cmdtree"
)

// parseOnly processes a command line and the environment, but does not run the command. It returns
// the command with its flags, the exit status and standard error.
func parseOnly(t *testing.T, args ...string) (c *cobra.Command, status int, stderr string) {
	t.Helper()
	var errs strings.Builder
	a := &cli.App{Out: io.Discard, Err: &errs}
	root := cmdtree.New(a)
	eachCommand(root, func(c *cobra.Command) {
		c.Args, c.PreRunE, c.RunE = cobra.ArbitraryArgs, nil, func(*cobra.Command, []string) error { return nil }
	})
	status = a.Execute(t.Context(), root, args)
	c, _, _ = root.Find(args)
	return c, status, errs.String()
}

func eachCommand(c *cobra.Command, do func(*cobra.Command)) {
	do(c)
	for _, sub := range c.Commands() {
		eachCommand(sub, do)
	}
}

func TestTypedValues(t *testing.T) {
	const tls = " --tls-cert c --tls-key k --tls-ca a"
	for _, tt := range []struct{ command, flag, in, want, fault string }{
		{command: "lookup", flag: "output", in: "JSON", want: "json"},
		{command: "lookup", flag: "consistency", in: "Leader\r", want: "leader"},
		{command: "kind set", flag: "strategy", in: "LEAST_LOADED", want: "least-loaded"},
		{command: "kind set", flag: "strategy", in: "Custom", want: "Custom"},
		{command: "kind set", flag: "settle", in: "On-Place", want: "on-place"},
		{command: "kind set", flag: "require", in: "NONE", want: "[none]"},
		{command: "serve", flag: "timing", in: "WAN", want: "wan"},
		{command: "serve", flag: "log-format", in: "Json", want: "json"},
		{command: "serve", flag: "read-leases", in: "OFF", want: "off"},
		{command: "serve", flag: "read-leases", in: "false", want: "off"},
		{command: "serve", flag: "read-leases", in: "Yes", want: "on"},
		{command: "fault run", flag: "network", in: "TAP", want: "tap"},
		{command: "check", flag: "only", in: "OWNER, Fence,", want: "[owner,fence]"},
		{command: "serve", flag: "insecure", in: "Yes", want: "true"},
		{command: "serve", flag: "insecure", in: "off", want: "false"},
		{command: "serve", flag: "insecure", in: "maybe", fault: "maybe"},
		{command: "serve", flag: "expect", in: " 3\r", want: "3"},

		// Aliases.
		{command: "serve", flag: "bootstrap-expect", in: " 5", want: "5"},
		{command: "rebalance", flag: "parallel", in: "7", want: "7"},
		{command: "fault run", flag: "parallel", in: "2", want: "2"},

		{command: "block", flag: "for", in: "1d", want: "24h0m0s"},
		{command: "lock run", flag: "ttl", in: "1 min", want: "1m0s"},
		{command: "certs", flag: "valid", in: "365", fault: "a number with a unit"},

		{command: "lookup", flag: "server", in: "http://a:1/, b:2 c:3,", want: "[a:1,b:2,c:3]"},
		{command: "lookup", flag: "server", in: ",", fault: "no items"},
		{command: "lookup", flag: "server", in: "grpcs://a:1", fault: "only prefixes"},
		{command: "lookup", flag: "server", in: "a:1,https://b:2", fault: "needs --tls-cert"},
		{command: "lookup" + tls, flag: "server", in: "HTTPS://a:1", want: "[a:1]"},
		{command: "serve", flag: "join", in: "a:1,\nb:2\n", want: "[a:1,b:2]"},
		{command: "serve", flag: "join", in: "https://a:1", fault: "needs --tls-cert"},
		{command: "serve", flag: "http-addr", in: "http://:1", want: ":1"},
		{command: "serve --insecure", flag: "http-addr", in: "https://:1", fault: "needs --tls-cert"},
		{command: "serve" + tls, flag: "grpc-addr", in: "https://a:1", want: "a:1"},
		{command: "serve", flag: "advertise", in: "http://[::1]", want: "::1"},
		{command: "host" + tls, flag: "addr", in: "https://a:1", fault: "only plain HTTP"},
		{command: "certs", flag: "host", in: "https://a/, b", want: "[a,b]"},

		{command: "host", flag: "kinds", in: "cart, room,", want: "[cart,room]"},
		{command: "watch", flag: "type", in: "member expired, placed,", want: "[member expired,placed]"},
		{command: "host", flag: "label", in: "zone = a, disk=ssd,", want: "[disk=ssd,zone=a]"},
		{command: "host", flag: "label", in: "zone=a,", want: "[zone=a]"},
		{command: "host", flag: "label", in: "zone=a,b", want: `["zone=a,b"]`},

		{command: "block", flag: "reason", in: " http://A, 1d, ", want: " http://A, 1d, "},
		{command: "list", flag: "prefix", in: "A ", want: "A "},
	} {
		for _, from := range []string{"flag", "environment"} {
			if from == "environment" && tt.command == "certs" { // access must not depend on a stray variable
				continue
			}
			t.Run(tt.flag+"="+tt.in+"/"+from, func(t *testing.T) {
				args := strings.Fields(tt.command)
				if from == "flag" {
					args = append(args, "--"+tt.flag+"="+tt.in)
				} else {
					t.Setenv("BERTH_"+strings.ToUpper(strings.ReplaceAll(tt.flag, "-", "_")), tt.in)
				}
				c, status, stderr := parseOnly(t, args...)
				if tt.fault != "" {
					if status != cli.ExitUsage || !strings.Contains(stderr, tt.fault) {
						t.Errorf("status %d, %q, want a usage error with %q", status, stderr, tt.fault)
					}
				} else if got := c.Flag(tt.flag).Value.String(); status != 0 || got != tt.want {
					t.Errorf("status %d, %q, value %q, want %q", status, stderr, got, tt.want)
				}
			})
		}
	}
}

// The wrappers change neither the type names nor the defaults in the help.
func TestTypedValues_Help(t *testing.T) {
	help := func(wrap bool) (text string) {
		root := cmdtree.New(&cli.App{})
		if wrap {
			cli.AcceptTypedValues(root)
		}
		eachCommand(root, func(c *cobra.Command) { text += c.UsageString() })
		// The wrappers also spare the help these two additions of pflag, which shift its columns.
		text = strings.NewReplacer(" (default [])", "", "[=true|false]", "").Replace(text)
		return strings.Join(strings.Fields(text), " ")
	}
	if got, want := help(true), help(false); got != want || !strings.Contains(got, "--timeout duration") {
		t.Errorf("help:\n%s\nwant:\n%s", got, want)
	}
}

func TestEnvironment_Kubernetes(t *testing.T) {
	for _, service := range []string{"BERTH", "BERTH_SERVER", "BERTH_HOST", "BERTH_GRPC", "BERTH_HTTP", "BERTH_RAFT"} {
		for name, value := range map[string]string{
			"SERVICE_HOST": "10.0.0.11", "SERVICE_PORT": "7420", "SERVICE_PORT_GRPC": "7420",
			"PORT": "tcp://10.0.0.11:7420", "PORT_7420_TCP": "tcp://10.0.0.11:7420",
			"PORT_7420_TCP_PROTO": "tcp", "PORT_7420_TCP_PORT": "7420", "PORT_7420_TCP_ADDR": "10.0.0.11",
		} {
			t.Setenv(service+"_"+name, value)
		}
	}
	root := cmdtree.New(&cli.App{})
	eachCommand(root, func(c *cobra.Command) {
		if err := root.PersistentPreRunE(c, nil); c.Flags().NFlag() > 0 || err != nil {
			t.Errorf("%s: %d flags were set, %v; want none", c.CommandPath(), c.Flags().NFlag(), err)
		}
	})
	t.Setenv("BERTH_PORT", "9000")
	if c, _, _ := parseOnly(t, "dev"); c.Flag("port").Value.String() != "9000" {
		t.Error("BERTH_PORT=9000 was ignored")
	}
}

func TestEnvironment_Notes(t *testing.T) {
	for _, tt := range []struct{ variable, command, want string }{
		{"BERTH_DIR=pki", "certs shop", "note: BERTH_DIR=pki in the environment sets --dir\n"},
		{"BERTH_DIR=a", "certs shop -o json", `{"note":"BERTH_DIR=a in the environment sets --dir"}` + "\n"},
		{"BERTH_DATA_DIR=/a b", "dev reset", "note: BERTH_DATA_DIR='/a b' in the environment sets --data-dir\n"},
		{"BERTH_FOR=1h", "member block m", "note: BERTH_FOR=1h in the environment sets --for\n"},
		{"BERTH_DIR=a", "certs shop --dir b", ""},
		{"BERTH_HOST=a", "certs shop", ""},
		{"BERTH_TIMEOUT=", "place cart/1", ""},
		{"BERTH_SERVER=a:1", "place cart/1", ""},
		{"BERTH_KIND=cart", "list", ""},
	} {
		t.Run(tt.variable+" "+tt.command, func(t *testing.T) {
			name, value, _ := strings.Cut(tt.variable, "=")
			t.Setenv(name, value)
			if _, status, got := parseOnly(t, strings.Fields(tt.command)...); status != 0 || got != tt.want {
				t.Errorf("status %d, %q, want %q", status, got, tt.want)
			}
		})
	}
}

// A server's note is a record in its log. The missing --data-dir then stops it.
func TestEnvironment_ServeLogsNotes(t *testing.T) {
	t.Setenv("BERTH_NAME", "s9")
	var log strings.Builder
	run(t.Context(), &cli.App{Out: io.Discard, Err: &log}, []string{"serve", "--log-format", "json"})
	if !regexp.MustCompile(`^\{.*"BERTH_NAME=s9 in the environment sets --name".*\}\nerror: `).MatchString(log.String()) {
		t.Errorf("log: %s, want a JSON record with the note before the error", &log)
	}
}

// An alias sets the same flag. The command line overrides both variables, and the flag's own
// variable overrides that of the alias.
func TestFlagAliases(t *testing.T) {
	for _, tt := range []struct{ env, args, flag, want string }{
		{"", "serve --bootstrap-expect 3", "expect", "3"},
		{"", "rebalance --parallel 3", "at-once", "3"},
		{"", "fault run --parallel 3", "at-once", "3"},
		{"BERTH_PARALLEL=4", "rebalance", "at-once", "4"},
		{"BERTH_PARALLEL=4 BERTH_AT_ONCE=5", "rebalance", "at-once", "5"},
		{"BERTH_AT_ONCE=5", "rebalance --parallel 3", "at-once", "3"},
	} {
		t.Run(tt.env+" "+tt.args, func(t *testing.T) {
			for _, pair := range strings.Fields(tt.env) {
				name, value, _ := strings.Cut(pair, "=")
				t.Setenv(name, value)
			}
			c, status, stderr := parseOnly(t, strings.Fields(tt.args)...)
			f := c.Flag(tt.flag)
			if status != 0 || f.Value.String() != tt.want || !strings.Contains(f.Usage, "alias --") {
				t.Errorf("status %d, %q, value %v, help %q, want %s", status, stderr, f.Value, f.Usage, tt.want)
			}
		})
	}
}

// These values are validated by a library, but the error still names the flag.
func TestUsageErrors_NameFlags(t *testing.T) {
	for args, want := range map[string]string{
		"status --server nonsense":                            "--server",
		"status --cluster é":                                  "--cluster",
		"status --tls-cert none --tls-key none --tls-ca none": "--tls-cert",
		"lock acquire a --ttl 1h":                             "--ttl",
		"rebalance --within 100000":                           "--within",
		"rebalance --max-moves 0":                             "--max-moves",
	} {
		status, _, stderr := runAgainst(t, func(*grpc.Server) {}, strings.Fields(args)...)
		if status != cli.ExitUsage || !strings.Contains(stderr, "invalid "+want) {
			t.Errorf("%s: status %d, %q, want a usage error for %s", args, status, stderr, want)
		}
	}
}
