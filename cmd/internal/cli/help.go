package cli

import (
	"fmt"
	"go/doc/comment"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"
)

// FlagGroup is a topic in a command's help. Flags has the names of its flags, separated by spaces.
type FlagGroup struct{ Title, Flags string }

// GroupFlags makes the help of c list its flags by topic, and fit the terminal. Any other flags come last.
func GroupFlags(c *cobra.Command, groups ...FlagGroup) {
	c.SetHelpFunc(func(c *cobra.Command, _ []string) {
		w := c.OutOrStdout()
		width := helpWidth(w)
		for paragraph := range strings.SplitSeq(c.Long, "\n\n") {
			fmt.Fprintf(w, "%s\n\n", fill(paragraph, width))
		}
		fmt.Fprintf(w, "Usage:\n  %s\n\nExamples:\n%s\n", c.UseLine(), c.Example)
		listed := map[string]bool{}
		list := func(title string, names []string) {
			set := &pflag.FlagSet{} // keeps the order
			for _, name := range names {
				if !listed[name] {
					set.AddFlag(c.Flag(name))
				}
				listed[name] = true
			}
			fmt.Fprintf(w, "\n%s:\n%s", title, set.FlagUsagesWrapped(width))
		}
		for _, g := range groups {
			list(g.Title, strings.Fields(g.Flags))
		}
		var all []string
		c.Flags().VisitAll(func(f *pflag.Flag) { all = append(all, f.Name) })
		list("Other flags", all)
	})
}

func helpWidth(w io.Writer) int {
	if f, ok := w.(*os.File); ok {
		if width, _, _ := term.GetSize(int(f.Fd())); width > 0 {
			return min(width, 120)
		}
	}
	return 80
}

// fill wraps a paragraph, unless it is indented.
func fill(paragraph string, width int) string {
	if strings.HasPrefix(paragraph, " ") {
		return paragraph
	}
	doc := &comment.Doc{Content: []comment.Block{&comment.Paragraph{Text: []comment.Text{comment.Plain(paragraph)}}}}
	const slack = 8 // the printer exceeds its width if that evens out the lines
	return strings.TrimSpace(string((&comment.Printer{TextWidth: width - slack}).Text(doc)))
}
