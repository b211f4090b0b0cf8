package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// suggestionDistance is the number of wrong letters that a suggestion corrects, as at cobra's root.
const suggestionDistance = 2

// Suggest returns the end of an error message that lists the names close to typed, or "" if none is.
func Suggest(typed string, names []string) string {
	// cobra measures the distance only to the names of commands.
	parent := &cobra.Command{SuggestionsMinimumDistance: suggestionDistance}
	for _, name := range names {
		parent.AddCommand(&cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}})
	}
	similar := parent.SuggestionsFor(typed)
	if typed == "" || len(similar) == 0 {
		return ""
	}
	return "\n\nDid you mean this?\n\t" + strings.Join(similar, "\n\t")
}

// OnlySubcommands rejects any argument as an unknown subcommand of c, and suggests similar ones.
// cobra does that only for the root.
func OnlySubcommands(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	return fmt.Errorf("unknown command %q for %q%s", args[0], c.CommandPath(), Suggest(args[0], names))
}
