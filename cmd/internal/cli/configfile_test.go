package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"
	"golang.org/x/text/encoding/unicode"
)

// runWithConfig runs a command with a configuration file, and returns its flags or its error.
func runWithConfig(t *testing.T, content string, args ...string) string {
	t.Helper()
	t.Chdir(t.TempDir())
	if err := os.WriteFile("b.yaml", []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	var c *cobra.Command
	c = NewCommand("serve", "", cobra.NoArgs, func(context.Context, []string) error {
		for _, name := range []string{"data-dir", "join", "expect", "member-ttl", "insecure"} {
			fmt.Fprint(&out, c.Flag(name).Value, " ")
		}
		return LocateInConfigFile(c.Flags(), RejectZero(c.Flags(), "member-ttl"))
	})
	f := c.Flags()
	AddConfigFlag(f)
	f.String("data-dir", "", "")
	f.String("tls-cert", "", "")
	f.StringSlice("join", nil, "")
	SetSyntax(f, Address, "join")
	SetSyntax(f, Words, "join")
	f.Int("expect", 0, "")
	AddAlias(f, "expect", "bootstrap-expect")
	f.Duration("member-ttl", 0, "")
	f.Bool("insecure", false, "")
	a := &App{Out: &out, Err: &out}
	status := a.Execute(context.Background(), a.NewRoot(c), append([]string{"serve", "--config", "b.yaml"}, args...))
	return fmt.Sprintf("%sstatus %d", &out, status)
}

const sampleConfig = "# s1\ndata-dir: 007\njoin:\n  - a:1\n  - http://b:1\nexpect: 3\nmember-ttl: 1 min\ninsecure: Yes\n"

func TestConfigFile_Forms(t *testing.T) {
	crlf := strings.ReplaceAll(sampleConfig, "\n", "\r\n")
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(crlf)
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{
		"plain": sampleConfig, "BOM and CRLF": "\ufeff" + crlf, "UTF-16": utf16, "markers": "---\n" + sampleConfig + "---\n",
		"JSON":   `{"data-dir": "007", "join": ["a:1", "b:1"], "expect": 3, "member-ttl": "60s", "insecure": true}`,
		"commas": "data-dir: '007'\njoin: a:1, b:1\nbootstrap-expect: '3'\nmember-ttl: 1m\ninsecure: on",
	} {
		if got := runWithConfig(t, content); got != "007 [a:1,b:1] 3 1m0s true status 0" {
			t.Errorf("%s: got %s, want the sample's values", name, got)
		}
	}
	if got := runWithConfig(t, "# nothing\n"); got != " [] 0 0s false status 0" {
		t.Errorf("only a comment: got %s, want the defaults", got)
	}
}

func TestConfigFile_Pairs(t *testing.T) {
	for content, want := range map[string]string{
		"a=1,b=07": "map[a:1 b:07] <nil>", "[a=1, b=07]": "map[a:1 b:07] <nil>", "a: 1\nb: 07": "map[a:1 b:07] <nil>",
		"a:": "the value is missing", "a: [1]": "want a single value",
	} {
		var document yaml.Node
		if err := yaml.Unmarshal([]byte(content), &document); err != nil {
			t.Fatal(err)
		}
		flags := pflag.NewFlagSet("agent", pflag.ContinueOnError)
		labels := flags.StringToString("label", nil, "")
		err := setFromYAML(flags.Lookup("label"), document.Content[0])
		if got := fmt.Sprint(*labels, err); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", content, got, want)
		}
	}
}

func TestConfigFile_Precedence(t *testing.T) {
	t.Setenv("BERTH_JOIN", "env:1")
	t.Setenv("BERTH_EXPECT", "4")
	if got := runWithConfig(t, sampleConfig, "--expect", "5", "--insecure=false"); got != "007 [env:1] 5 1m0s false status 0" {
		t.Errorf("got %s, want flags to override the environment, and that to override the file", got)
	}
}

func TestConfigFile_Errors(t *testing.T) {
	for content, want := range map[string]string{
		"expect: 3\r\n\r\nfoo: 1":        `b.yaml, line 3: unknown key "foo"`,
		"foo: 1\ndata_dir: d":            `line 2: unknown key "data_dir"; did you mean data-dir?`,
		"config: other.yaml":             `line 1: unknown key "config"`,
		"expect: 3\nbootstrap-expect: 3": "line 2: expect is already set on line 1",
		"\nexpect: three":                `line 2: invalid expect: "three"`,
		"member-ttl: 5":                  `line 1: invalid member-ttl: "5"`,
		"\nmember-ttl: 0":                "b.yaml, line 2: invalid member-ttl 0s: must be greater than 0",
		"data-dir:":                      "line 1: invalid data-dir: the value is missing",
		"data-dir: [a, b]":               "line 1: invalid data-dir: want a single value",
		"join:\n  - a: 1":                "line 1: invalid join: want a single value",
		"join: https://a:1":              "needs --tls-cert",
		"expect: 3\njoin:\u00a0a\n":      "line 2 has a no-break space",
		"```yaml\nexpect: 3\n```":        "line 1 is a Markdown fence",
		"expect = 3":                     "line 1: want KEY: VALUE",
		"join:\n\t- a:1":                 "line 2",
		"expect: 3\n---\nexpect: 4":      "line 3: the file has a second YAML document",
		"data-dir: caf\xe9\n":            "UTF-8",
		strings.Repeat("a: 1\n", 1000):   "line 11: too many errors",
		strings.Repeat("#", 1<<20+1):     "larger than 1 MiB",
	} {
		if got := runWithConfig(t, content); !strings.Contains(got, want) || !strings.HasSuffix(got, "status 2") {
			t.Errorf("%.40q: %s\nwant %s", content, got, want)
		}
	}
	for path, want := range map[string]string{"none.yaml": `"none.yaml": no such file`, ".": "is a directory"} {
		if got := runWithConfig(t, "", "--config", path); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}
