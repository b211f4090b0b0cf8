package main

import (
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/output"
)

// parseOnly processes a command line and the environment, but does not run the command. It returns
// the command with its flags, the exit status and standard error.
func parseOnly(t *testing.T, args ...string) (c *cobra.Command, status int, stderr string) {
	t.Helper()
	var errs strings.Builder
	a := &app{out: io.Discard, err: &errs, printer: output.Printer{Format: output.Table, Out: io.Discard}}
	root := a.root()
	acceptTypedValues(root)
	eachCommand(root, func(c *cobra.Command) {
		c.Args, c.PreRunE, c.RunE = cobra.ArbitraryArgs, nil, func(*cobra.Command, []string) error { return nil }
	})
	root.SetArgs(args)
	c, err := root.ExecuteC()
	status = a.report(t.Context(), err)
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
		{command: "fault run", flag: "network", in: "TAP", want: "tap"},
		{command: "check", flag: "only", in: "OWNER, Fence,", want: "[owner,fence]"},
		{command: "serve", flag: "insecure", in: "Yes", want: "true"},
		{command: "serve", flag: "insecure", in: "off", want: "false"},
		{command: "serve", flag: "insecure", in: "maybe", fault: "maybe"},
		{command: "serve", flag: "expect", in: " 3\r", want: "3"},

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
			t.Run(tt.flag+"="+tt.in+"/"+from, func(t *testing.T) {
				args := strings.Fields(tt.command)
				if from == "flag" {
					args = append(args, "--"+tt.flag+"="+tt.in)
				} else {
					t.Setenv(variableName(&pflag.Flag{Name: tt.flag}), tt.in)
				}
				c, status, stderr := parseOnly(t, args...)
				if tt.fault != "" {
					if status != exitUsage || !strings.Contains(stderr, tt.fault) {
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
		root := (&app{}).root()
		if wrap {
			acceptTypedValues(root)
		}
		eachCommand(root, func(c *cobra.Command) { text += c.UsageString() })
		return strings.ReplaceAll(text, " (default [])", "")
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
			if !serviceLink.MatchString(service + "_" + name + "=" + value) {
				t.Errorf("%s_%s is not recognized", service, name)
			}
		}
	}
	eachCommand((&app{}).root(), func(c *cobra.Command) {
		if applied, err := applyEnvironment(c.Flags()); len(applied) > 0 || err != nil {
			t.Errorf("%s: %d flags were set, %v", c.CommandPath(), len(applied), err)
		}
	})
	t.Setenv("BERTH_PORT", "9000")
	if c, _, _ := parseOnly(t, "dev"); c.Flag("port").Value.String() != "9000" {
		t.Error("BERTH_PORT=9000 was ignored")
	}
}

func TestEnvironment_Notes(t *testing.T) {
	for _, tt := range []struct{ variable, command, want string }{
		{"BERTH_HOST=db.example", "certs shop", "note: BERTH_HOST=db.example in the environment sets --host\n"},
		{"BERTH_HOST=a", "certs shop -o json", `{"note":"BERTH_HOST=a in the environment sets --host"}` + "\n"},
		{"BERTH_DATA_DIR=/a b", "dev reset", "note: BERTH_DATA_DIR='/a b' in the environment sets --data-dir\n"},
		{"BERTH_FOR=1h", "member block m", "note: BERTH_FOR=1h in the environment sets --for\n"},
		{"BERTH_HOST=a", "certs shop --host b", ""},
		{"BERTH_HOST=", "certs shop", ""},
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
	(&app{out: io.Discard, err: &log}).run(t.Context(), []string{"serve", "--log-format", "json"})
	if !regexp.MustCompile(`^\{.*"BERTH_NAME=s9 in the environment sets --name".*\}\nerror: `).MatchString(log.String()) {
		t.Errorf("log: %s", &log)
	}
}
