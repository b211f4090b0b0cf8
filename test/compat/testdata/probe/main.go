// Command probe reports berth's commands and flags, hidden ones included, and runs none of them.
// buildProbe places it below cmd in each version, where it may import that version's command tree.
//
//	probe list  prints all flags of all commands
//	probe try   reads such a list, and prints the facts that hold for this version
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/cmdtree"
)

// flagTrial is a flag of one spelling of a command, and the values to try on it.
type flagTrial struct {
	Command, Canonical, Flag, Shorthand string
	Values                              []string
	Type, Default                       string
}

func main() {
	root := cmdtree.New(&cli.App{In: os.Stdin, Out: os.Stdout, Err: os.Stderr})
	cli.AcceptTypedValues(root)
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	var result any
	if os.Args[1] == "list" {
		result = probeList(root, root.Name())
	} else {
		var trials []flagTrial
		if err := json.NewDecoder(os.Stdin).Decode(&trials); err != nil {
			log.Fatal(err)
		}
		facts := map[string]bool{}
		for _, trial := range trials {
			probeTry(root, trial, func(format string, args ...any) {
				facts[trial.Command+fmt.Sprintf(format, args...)] = true
			})
		}
		result = facts
	}
	if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
		log.Fatal(err)
	}
}

func probeList(c *cobra.Command, spelling string) (list []flagTrial) {
	c.InitDefaultHelpFlag() // also merges the inherited flags
	c.Flags().VisitAll(func(f *pflag.Flag) {
		list = append(list, flagTrial{
			Command: spelling, Canonical: c.CommandPath(), Flag: f.Name, Shorthand: f.Shorthand,
			Type: f.Value.Type(), Default: f.DefValue,
		})
	})
	for _, sub := range c.Commands() {
		for _, name := range append([]string{sub.Name()}, sub.Aliases...) {
			list = append(list, probeList(sub, spelling+" "+name)...)
		}
	}
	return list
}

func probeFind(root *cobra.Command, spelling string) *cobra.Command {
	c, rest, err := root.Find(strings.Fields(spelling)[1:])
	if err != nil || len(rest) > 0 {
		return nil
	}
	return c
}

func probeTry(root *cobra.Command, trial flagTrial, add func(format string, args ...any)) {
	c := probeFind(root, trial.Command)
	if c == nil || c != probeFind(root, trial.Canonical) {
		return
	}
	add(" is %s", trial.Canonical)
	c.InitDefaultHelpFlag()
	f, long := c.Flags().Lookup(trial.Flag), "--"+trial.Flag
	if f == nil {
		return
	}
	if trial.Shorthand != "" && c.Flags().ShorthandLookup(trial.Shorthand) != nil {
		// After a rename, the shorthand may belong to another flag that sets the same variable.
		if short := c.Flags().ShorthandLookup(trial.Shorthand); short == f || short.Value == f.Value {
			add(": -%s is %s", trial.Shorthand, long)
		}
	}
	switch f.DefValue {
	case "", "[]", "0", "0s":
		add(": %s has no default", long)
	default:
		add(": %s has the default %q", long, f.DefValue)
	}
	if f.NoOptDefVal == "" {
		add(": %s takes the next argument", long)
	} else {
		add(": %s needs no value", long)
	}
	if f.Value.Type() == "string" {
		defer f.Value.Set(f.DefValue) // or an unknown --context would fail the later trials
	}
	var accepted []string
	for _, value := range trial.Values {
		if c.ParseFlags([]string{long + "=" + value}) == nil {
			add(": %s accepts %s", long, value)
			accepted = append(accepted, value)
		}
	}
	if len(accepted) == 0 || trial.Flag == "help" || trial.Flag == "version" {
		return
	}
	probeConfigFile(c, f, trial.Flag, accepted, add)
	variable := "BERTH_" + strings.ToUpper(strings.ReplaceAll(trial.Flag, "-", "_"))
	os.Setenv(variable, accepted[0])
	defer os.Unsetenv(variable)
	_ = probePrepare(c) // it may also reject the missing arguments
	add(": %s sets %s: %t", variable, long, f.Changed)
}

// probeConfigFile tries each value of a flag as a key of the file in --config, if the command has one.
func probeConfigFile(c *cobra.Command, f *pflag.Flag, key string, values []string, add func(format string, args ...any)) {
	config := c.Flags().Lookup("config")
	if config == nil {
		return
	}
	defer config.Value.Set("") // or the file would set the flags of later trials
	for _, value := range values {
		for _, line := range []string{key + ": " + value, fmt.Sprintf("%s: %q", key, value), key + ": [" + value + "]"} {
			path := os.Getenv("HOME") + "/config.yaml"
			if err := errors.Join(os.WriteFile(path, []byte(line), 0o600), config.Value.Set(path)); err != nil {
				log.Fatal(err)
			}
			if probePrepare(c) == nil && f.Changed {
				add(": the configuration file accepts %s", line)
			}
		}
	}
}

// probePrepare marks all flags as unset, and runs the hook that sets them from other sources.
func probePrepare(c *cobra.Command) error {
	c.Flags().VisitAll(func(f *pflag.Flag) { f.Changed = false })
	for p := c; p != nil; p = p.Parent() {
		if p.PersistentPreRunE != nil {
			return p.PersistentPreRunE(c, nil)
		}
	}
	return nil
}
