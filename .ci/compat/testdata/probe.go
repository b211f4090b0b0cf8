//go:build go1.21

// This file is added to a copy of package cobra: see probeModFile. The build constraint raises the
// language version above that of cobra's go.mod.

package cobra

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/spf13/pflag"
)

// flagTrial is a flag of one spelling of a command, and the values to try on it.
type flagTrial struct {
	Command, Canonical, Flag, Shorthand string
	Values                              []string
	Type, Default                       string
}

// probe replaces the execution of the root command. With the argument "list" it prints all flags of
// all commands. With "try" it reads such a list and prints the facts that hold for this binary.
func probe(root *Command) {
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
	os.Exit(0)
}

func probeList(c *Command, spelling string) (list []flagTrial) {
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

func probeFind(root *Command, spelling string) *Command {
	c, rest, err := root.Find(strings.Fields(spelling)[1:])
	if err != nil || len(rest) > 0 {
		return nil
	}
	return c
}

func probeTry(root *Command, trial flagTrial, add func(format string, args ...any)) {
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
	if f.NoOptDefVal == "" {
		add(": %s takes the next argument", long)
	} else {
		add(": %s needs no value", long)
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
	variable := "BERTH_" + strings.ToUpper(strings.ReplaceAll(trial.Flag, "-", "_"))
	c.Flags().VisitAll(func(f *pflag.Flag) { f.Changed = false })
	os.Setenv(variable, accepted[0])
	defer os.Unsetenv(variable)
	for p := c; p != nil; p = p.Parent() {
		if p.PersistentPreRunE != nil {
			_ = p.PersistentPreRunE(c, nil) // it may also reject the missing arguments
			break
		}
	}
	add(": %s sets %s: %t", variable, long, f.Changed)
}
