package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// checkHelpTopic rejects "berth help" for an unknown command, which cobra would treat as a success.
func checkHelpTopic(c *cobra.Command, args []string) error {
	found, rest, err := c.Root().Find(args)
	if err != nil {
		return err
	}
	return OnlySubcommands(found, rest)
}

// RejectZero returns a usage error if any of the named flags was set to zero. Use it for flags
// whose zero value would silently select the default.
func RejectZero(flags *pflag.FlagSet, names ...string) error {
	var errs []error
	for _, name := range names {
		if f := flags.Lookup(name); f.Changed && (f.Value.String() == "0" || f.Value.String() == "0s") {
			errs = append(errs, fmt.Errorf("invalid --%s %v: must be greater than 0", name, f.Value))
		}
	}
	if errs == nil {
		return nil
	}
	return Usagef("%w", errors.Join(errs...))
}

// NewCommand returns a command that runs do. [App.Report] treats an error of do as a failure of the
// command, and any error that cobra returns before calling do as a usage error.
func NewCommand(use, short string, args cobra.PositionalArgs, do func(ctx context.Context, args []string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: args, DisableFlagsInUseLine: true,
		RunE: func(c *cobra.Command, args []string) error {
			if err := do(c.Context(), args); err != nil {
				return &runError{err}
			}
			return nil
		},
	}
}

// NewGroup returns a command that has only subcommands.
func NewGroup(use, short string, below ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, DisableFlagsInUseLine: true,
		Args: OnlySubcommands,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(below...)
	return c
}
