package servecmd

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/cli"
)

func TestHelp_IsGroupedAndFits(t *testing.T) {
	for _, command := range []func(*cli.App) *cobra.Command{Agent, Serve} {
		var out strings.Builder
		a := &cli.App{Out: &out, Err: &out}
		c := command(a)
		a.Execute(t.Context(), a.NewRoot(c), []string{c.Name(), "--help"})
		for line := range strings.SplitSeq(out.String(), "\n") {
			if len(line) > 80 {
				t.Errorf("%s: got a line of %d columns, want at most 80: %s", c.Name(), len(line), line)
			}
		}
		_, flags, _ := strings.Cut(out.String(), c.Example)
		grouped, _, _ := strings.Cut(flags, "Other flags:")
		c.Flags().VisitAll(func(f *pflag.Flag) {
			isGlobal := f.Name == "help" || f.Name == "output"
			if !f.Hidden && !isGlobal && !strings.Contains(grouped, "\n      --"+f.Name+" ") {
				t.Errorf("%s: --%s is in no group", c.Name(), f.Name)
			}
		})
		example, _, _ := strings.Cut(c.Example, "\n  berth")
		listed := regexp.MustCompile(`\n {6}(--\S+)`).FindAllStringSubmatch(flags, -1)
		for i, want := range regexp.MustCompile(`--\S+`).FindAllString(example, -1) {
			if got := listed[i][1]; got != want {
				t.Errorf("%s: flag %d is %s, want %s of the first example", c.Name(), i, got, want)
			}
		}
	}
}
