package admincmd

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
)

// contextCmd implements berth context.
type contextCmd struct {
	*cli.App
	given cli.Context // the flags of set
}

// Context returns the command berth context.
func Context(a *cli.App) *cobra.Command {
	cmd := &contextCmd{App: a}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	cmd.given.AddFlags(flags)
	flags.VisitAll(func(f *pflag.Flag) { cli.IgnoreEnvironment(flags, f.Name) })
	set := cmd.editCommand("set NAME", "Create or change a context",
		func(file *cli.ContextFile, name string) error { return cmd.set(file, name, flags) })
	set.Long = `Create a context, or change the settings that you pass. An empty value removes a setting. The
context holds the paths of the TLS files, not their contents, so a renewal needs no change.`
	set.Flags().AddFlagSet(flags)
	use := cmd.editCommand("use NAME", "Make a context the current one, or none", cmd.use)
	remove := cmd.editCommand("remove NAME", "Remove a context", func(file *cli.ContextFile, name string) error {
		_, err := file.Find(name)
		file.Remove(name)
		return err
	})
	list := cli.NewCommand("list", "List the contexts", cobra.NoArgs, func(context.Context, []string) error { return cmd.list() })
	c := cli.NewGroup("context", "Store the servers and certificates of clusters under names", set, use, list, remove)
	c.Long = `A context holds --server, --cluster and the TLS flags of one cluster. Commands use the one in
--context or BERTH_CONTEXT, or else the current one. Flags and variables override its settings. The
current context is ignored if --server names a server outside it, and with --context none.

The contexts are in berth/contexts.yaml below $XDG_CONFIG_HOME, or ~/.config.`
	c.Example = `  berth context set prod --server s1.berth:7420,s2.berth:7420,s3.berth:7420 \
      --tls-cert certs/alice.crt --tls-key certs/alice.key --tls-ca certs/ca.crt
  berth context use prod`
	return c
}

// editCommand returns a command that changes the file, unless edit fails, and lists the result.
func (cmd *contextCmd) editCommand(use, short string, edit func(file *cli.ContextFile, name string) error) *cobra.Command {
	return cli.NewCommand(use, short, cobra.ExactArgs(1), func(_ context.Context, args []string) error {
		file, err := cli.LoadContexts()
		if err != nil {
			return err
		}
		if err := edit(file, args[0]); err != nil {
			return err
		}
		if err := file.Save(); err != nil {
			return err
		}
		return cmd.list()
	})
}

func (cmd *contextCmd) set(file *cli.ContextFile, name string, flags *pflag.FlagSet) error {
	c, err := file.Find(name)
	if err != nil {
		c = &cli.Context{Name: name}
	}
	var keys []string
	if flags.Changed("server") {
		c.Servers, keys = cmd.given.Servers, append(keys, "server")
	}
	for _, key := range []string{"cluster", "tls-cert", "tls-key", "tls-ca"} {
		if !flags.Changed(key) {
			continue
		}
		value := *cmd.given.Values()[key]
		if key != "cluster" && value != "" {
			if value, err = filepath.Abs(value); err != nil {
				return err
			}
		}
		*c.Values()[key], keys = value, append(keys, key)
	}
	if err := cli.CheckContext(c); err != nil {
		return err
	}
	file.Set(c, keys)
	if file.Current != name {
		cmd.Note("berth context use " + name + " makes it the current context")
	}
	return nil
}

func (cmd *contextCmd) use(file *cli.ContextFile, name string) error {
	if name == cli.NoContext {
		file.Use("")
		cmd.warnOfVariables(name, nil)
		return nil
	}
	c, err := file.Find(name)
	if err != nil {
		return err
	}
	file.Use(name)
	cmd.warnOfVariables(name, c)
	return nil
}

// warnOfVariables warns of each variable that would override the named context. c is nil for none.
func (cmd *contextCmd) warnOfVariables(name string, c *cli.Context) {
	if cmd.Printer.Format.IsJSON() { // see Advise
		return
	}
	for _, variable := range cli.OverridingVariables(name, c) {
		cmd.Warn(variable + " in the environment overrides the context; run unset " + variable)
	}
}

// contextList is the output of berth context.
type contextList struct {
	File     string         `json:"file"`
	Current  string         `json:"current,omitempty"`
	Contexts []*cli.Context `json:"contexts,omitempty"`
}

func (cmd *contextCmd) list() error {
	file, err := cli.LoadContexts()
	if err != nil {
		return err
	}
	if _, err := file.Find(file.Current); err != nil && file.Current != "" {
		cmd.Note(fmt.Sprintf("the current context, %.80q, does not exist; choose one with berth context use", file.Current))
	}
	return output.List(&cmd.Printer, contextList{file.Path, file.Current, file.Contexts}, file.Contexts, func(r *output.Rows) {
		r.Row("NAME", "CURRENT", "SERVERS", "CLUSTER", "CERTIFICATE")
		for _, c := range file.Contexts {
			r.Row(c.Name, map[bool]string{true: "yes"}[c.Name == file.Current], strings.Join(c.Servers, ","), c.Cluster, c.Cert)
		}
	})
}
