// Package completion tells the shell which values a flag or an argument can have.
//
// An enum completes the values of [cli.SetEnum]. The tables in this file say what the other flags
// and the arguments complete. Anything else completes nothing, not even file names.
package completion

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/cli"
	jepsenlite "github.com/berth/berth/jepsen-lite"
)

// Enable adds the completions to the command tree when a shell requests one. It does not add them
// earlier, because cobra retains each in a global map.
func Enable(a *cli.App, root *cobra.Command) {
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	prepare := root.PersistentPreRunE
	root.PersistentPreRunE = func(c *cobra.Command, args []string) error {
		if c.Name() != cobra.ShellCompRequestCmd {
			return prepare(c, args)
		}
		from := &cluster{app: a, prepare: prepare}
		register(root, flagTable(from), argumentTable(from))
		return nil
	}
}

// table maps a flag or a command to its completion.
type table map[string]cobra.CompletionFunc

// flagTable has flags by name, or by command and name if the name has several meanings.
func flagTable(from *cluster) table {
	return table{
		"--kind":  from.kinds,
		"--kinds": from.kinds,

		"--member":      from.members,
		"--near":        from.members,
		"move --to":     from.members,
		"plan --remove": from.members,

		"--binary":     files,
		"--config":     files,
		"--file":       files,
		"--snapshot":   files,
		"--tls-ca":     files,
		"--tls-cert":   files,
		"--tls-crl":    files,
		"--tls-key":    files,
		"check --page": files,

		"--data-dir": directories,
		"--dir":      directories,
		"--run-dir":  directories,
		"--store":    directories,
		"--tree":     directories,
	}
}

// argumentTable has commands by their path below the root.
func argumentTable(from *cluster) table {
	return table{
		"alarm clear": from.identityPrefixes,
		"block":       from.identityPrefixes,
		"job drop":    firstOnly(from.identityPrefixes),
		"job retry":   firstOnly(from.identityPrefixes),
		"lookup":      from.identityPrefixes,
		"move":        firstOnly(from.identityPrefixes),
		"place":       from.identityPrefixes,
		"remove":      from.identityPrefixes,
		"unblock":     from.identityPrefixes,

		"count":     firstOnly(from.kinds),
		"job list":  firstOnly(from.kinds),
		"job sweep": firstOnly(from.kinds),
		"kind set":  firstOnly(from.kinds),

		"kind accept-table": firstOnly(from.kinds),
		"list":              firstOnly(from.kinds),

		"member block":    firstOnly(from.members),
		"member cordon":   firstOnly(from.members),
		"member drain":    firstOnly(from.members),
		"member expire":   firstOnly(from.members),
		"member uncordon": firstOnly(from.members),
		"member undrain":  firstOnly(from.members),

		"fault app": files,
		"fault run": scenarios,

		"agent":            files,
		"lock run":         lockedCommand,
		"check":            files,
		"debug":            firstOnly(files),
		"kind apply":       firstOnly(files),
		"member reap":      firstOnly(directories),
		"snapshot diff":    files,
		"snapshot inspect": firstOnly(files),
		"snapshot restore": firstOnly(files),
		"snapshot save":    firstOnly(files),
		"snapshot verify":  firstOnly(files),
	}
}

// register adds the completions to c and its subcommands.
func register(c *cobra.Command, flags, arguments table) {
	path := strings.TrimPrefix(c.CommandPath(), c.Root().Name()+" ")
	if complete, ok := arguments[path]; ok {
		c.ValidArgsFunction = complete
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		complete := flags[path+" --"+f.Name]
		if complete == nil {
			complete = flags["--"+f.Name]
		}
		if values := cli.EnumValues(f); values != nil {
			complete = fixed(values)
		}
		if complete == nil {
			return
		}
		if f.Value.Type() == "stringSlice" {
			complete = lastItem(complete)
		}
		_ = c.RegisterFlagCompletionFunc(f.Name, complete) // fails only if the flag has one already
	})
	for _, sub := range c.Commands() {
		register(sub, flags, arguments)
	}
}

// withPrefix returns the names that start with typed.
func withPrefix(names []string, typed string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasPrefix(name, typed) })
}

func fixed(values []string) cobra.CompletionFunc {
	return func(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
		return withPrefix(values, typed), cobra.ShellCompDirectiveNoFileComp
	}
}

func files(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return nil, cobra.ShellCompDirectiveDefault
}

func directories(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return nil, cobra.ShellCompDirectiveFilterDirs
}

// lockedCommand completes file names after the name of the lock.
func lockedCommand(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return files(c, args, typed)
}

func scenarios(_ *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	var names []string
	for _, s := range jepsenlite.Scenarios() {
		if strings.HasPrefix(s.Name, typed) && !slices.Contains(args, s.Name) {
			names = append(names, cobra.CompletionWithDesc(s.Name, s.About))
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// firstOnly completes only a command's first argument.
func firstOnly(complete cobra.CompletionFunc) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return complete(c, args, typed)
	}
}

// lastItem completes the last item of a list such as "zone,reg".
func lastItem(complete cobra.CompletionFunc) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		start := strings.LastIndex(typed, ",") + 1
		items, directive := complete(c, args, typed[start:])
		for i := range items {
			items[i] = typed[:start] + items[i]
		}
		return items, directive
	}
}
