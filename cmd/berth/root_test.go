package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/cmdtree"
	"github.com/berth/berth/lookupclient"
)

// TestCommandTree checks the conventions that every command follows.
func TestCommandTree(t *testing.T) {
	root := cmdtree.New(&cli.App{})
	var walk func(c *cobra.Command)
	n := 0
	walk = func(c *cobra.Command) {
		n++
		name := c.CommandPath()
		if c.Short == "" || strings.HasSuffix(c.Short, ".") {
			t.Errorf("%s: short help = %q, want a text without a final period", name, c.Short)
		}
		if !c.Runnable() && c != root {
			t.Errorf("%s is not runnable", name)
		}
		c.InheritedFlags() // merges the root's flags
		if f := c.Flag("output"); f == nil || f.Shorthand != "o" {
			t.Errorf("%s has no flag -o", name)
		}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Usage == "" && !f.Hidden {
				t.Errorf("%s: --%s has no help text", name, f.Name)
			}
		})
		for _, line := range strings.Split(c.Example, "\n") {
			if f := strings.Fields(line); len(f) > 1 && f[0] == "berth" && !strings.Contains("| "+strings.Join(f, " ")+" ", "| "+name+" ") {
				t.Errorf("%s: its example uses another command: %s", name, line)
			}
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(root)
	if n < 20 {
		t.Errorf("the walk visited %d commands, want at least 20", n)
	}
}

func TestRoot_SuggestsCommand(t *testing.T) {
	for line, want := range map[string]string{
		"members":             "member",
		"member drian":        "drain",
		"help member drian":   "drain",
		"dev stpo":            "stop",
		"fault run partitons": "partitions",
	} {
		got := query(t, lookupclient.Config{}, line)
		if got.status != cli.ExitUsage || !strings.Contains(got.stderr, "  "+want+"\n") {
			t.Errorf("berth %s: got %+v, want a usage error and the suggestion %s, indented with spaces", line, got, want)
		}
	}
}
