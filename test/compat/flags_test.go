package compat

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// buildProbe builds testdata/probe as if it were a command of this version. It then shares all compiled
// packages with berth.
func (v *version) buildProbe(t *testing.T) {
	files := map[string]string{filepath.Join(v.src, "cmd/probe/main.go"): abs(t, "testdata/probe/main.go")}
	content, err := json.Marshal(map[string]any{"Replace": files})
	must(t, err)
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	write(t, overlay, content)
	goBuild(t, v.src, v.probe(), "-overlay", overlay, "./cmd/probe")
}

// flagTrial is the type of the same name in testdata/probe/main.go.
type flagTrial struct {
	Command, Canonical, Flag, Shorthand string
	Values                              []string
}

// typedValues are tried on every flag that parses its value. A flag's type is defined by the
// values that it accepts, so the name of the type may change.
var typedValues = []string{
	"1", "0x2", "65535", "4294967295", "9223372036854775807", "18446744073709551615",
	"2s", "1500ms", "0.5m", "1h2m3.5s", "250000us", "true", "false", "a=b", "a=b,c=d",
	"table", "json", "jsonl",
}

// textValues are valid values of flags that take any string at first and validate it later. A
// later version may validate while it parses, so arbitrary strings would report false breaks.
var textValues = map[string][]string{
	"consistency": {"leased", "leader", "stale"},
	"grant":       {"member=spiffe://example.org/ns/shop/*"},
	"log-format":  {"text", "json"},
	"log-level":   {"trace", "debug", "info", "warn", "error"},
	"network":     {"tap", "veth"},
	"only":        {"owner", "owner,fence"},
	"phase":       {"pending", "settled", "tombstone"},
	"read-leases": {"on", "off"},
	"require":     {"zone=a", "none"},
	"role":        {"metrics", "backup", "reader", "client", "member", "operator", "admin", "server"},
	"settle":      {"on-confirm", "on-place"},
	"strategy":    {"rendezvous", "least-loaded"},
	"timing":      {"lan", "local", "wan"},
	"type":        {"placed", "settled,member-expired"},
	"weight":      {"m1=200", "m1=200,m2=100"},

	"route":         {"doc=/docs/{key}", "room=/ws?room={key}"},
	"pass":          {"/static"},
	"otlp-endpoint": {"http://127.0.0.1:4317"},
	"join":          {"127.0.0.1:7421", "s1:7421,s2:7421"},
	"server":        {"127.0.0.1:7420", "s1:7420,s2:7420"},
}

func checkFlags(t *testing.T, release, tree *version) {
	var flags []struct {
		flagTrial
		Type, Default string
	}
	must(t, json.Unmarshal(output(t, exec.Command(release.probe(), "list")), &flags))
	var trials []flagTrial
	for _, f := range flags {
		switch {
		case f.Type != "string" && f.Type != "stringSlice" && f.Type != "stringArray":
			f.Values = typedValues
		case textValues[f.Flag] != nil:
			f.Values = textValues[f.Flag]
		case f.Default == "" || f.Default == "[]":
			f.Values = []string{"a"}
		}
		if f.Default != "" && !strings.HasPrefix(f.Default, "[") {
			f.Values = append([]string{f.Default}, f.Values...)
		}
		trials = append(trials, f.flagTrial)
	}
	input, err := json.Marshal(trials)
	must(t, err)
	observe := func(v *version) (f facts) {
		cmd := exec.Command(v.probe(), "try")
		cmd.Env, cmd.Stdin = []string{"HOME=" + t.TempDir()}, bytes.NewReader(input)
		must(t, json.Unmarshal(output(t, cmd), &f))
		return f
	}
	before := observe(release)
	expect(t, "flags", "commands, flags, variables and configuration keys", before, observe(tree), 2500)
	samples := []string{ // one of each kind
		"berth get is berth lookup",
		"berth fault locker is berth fault locker",
		`berth serve: --timing has the default "lan"`,
		"berth place: -q is --quiet",
		"berth place: --quiet needs no value",
		"berth serve: --snapshot-entries accepts 65535",
		"berth serve: BERTH_DATA_DIR sets --data-dir: true",
		"berth serve: the configuration file accepts member-ttl: 2s",
		"berth serve: the configuration file accepts join: [s1:7421,s2:7421]",
		"berth agent: the configuration file accepts stop-timeout: 2s",
	}
	for _, fact := range samples {
		if !before[fact] {
			t.Errorf("did not observe of the release that %s", fact)
		}
	}
}
