package wide

import (
	"cmp"
	"flag"
	"fmt"
	"log"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/dustin/go-humanize"
)

var (
	selection = flag.String("rows", "", "selects the rows whose \"feature, interface, input\" matches a `regexp`")
	rounds    = flag.Int("rounds", 3, "how often each row is measured")
	role      = flag.String("role", "", "set by the benchmark for its own processes")
)

func TestMain(m *testing.M) {
	flag.Parse()
	switch *role {
	case "invoices":
		log.Fatal(serveInvoices(flag.Args()))
	case "echo":
		log.Fatal(serveEcho(flag.Arg(0)))
	case "alarms":
		runAlarmTest(flag.Args())
	}
	m.Run()
}

// ownCommand returns the command that runs this program in a role.
func ownCommand(b *testing.B, role string) []string {
	path, err := os.Executable()
	if err != nil {
		b.Fatal(err)
	}
	return []string{path, "-role", role}
}

// lazily is like sync.OnceValue, but f may end the benchmark with an error.
func lazily[T any](f func() T) func() T {
	var value T
	isSet := false
	return func() T {
		if !isSet {
			value, isSet = f(), true
		}
		return value
	}
}

// measurement does some work, and returns the CPU time for each unit of it.
type measurement func() time.Duration

// row is one feature, through one interface, with one input.
type row struct {
	feature, via, input string
	cost                measurement
	floorName           string
	floor               measurement
	target              float64 // the highest ratio that is intended, or zero
	isSingle            bool    // the work cannot be repeated
	turns               int     // how often the cost and the floor alternate in a round, if more than once
}

func (r row) name() string { return r.feature + ", " + r.via + ", " + r.input }

type result struct {
	row
	costTime, floorTime time.Duration
}

func (r result) ratio() float64 { return float64(r.costTime) / float64(r.floorTime) }

// measureRound alternates between the cost and the floor, because the machine's speed drifts.
func (r row) measureRound() result {
	mean, turns := result{row: r}, max(r.turns, 1)
	for range turns {
		mean.costTime += r.cost() / time.Duration(turns)
		mean.floorTime += r.floor() / time.Duration(turns)
	}
	return mean
}

// measure returns the round with the median ratio.
func (r row) measure() result {
	var all []result
	for len(all) == 0 || (len(all) < *rounds && !r.isSingle) {
		all = append(all, r.measureRound())
	}
	slices.SortFunc(all, worstFirst)
	return all[len(all)/2]
}

func worstFirst(a, b result) int { return cmp.Compare(b.ratio(), a.ratio()) }

// Each part starts its processes when a selected row needs them, and ends them before the next part.
var parts = []struct {
	name string
	rows func(*testing.B) []row
}{
	{"calls", callRows}, {"bulk", bulkRows}, {"watch", watchRows}, {"files", fileRows}, {"agent", agentRows},
	{"revocations", revocationRows}, {"init", initRows}, {"fastforward", fastForwardRows},
	{"go", goRows}, {"node", nodeRows}, {"python", pythonRows},
}

// BenchmarkWide needs -benchtime 1x.
func BenchmarkWide(b *testing.B) {
	isSelected, err := regexp.Compile(*selection)
	if err != nil {
		b.Fatal(err)
	}
	var results []result
	for _, part := range parts {
		b.Run(part.name, func(b *testing.B) {
			for _, r := range part.rows(b) {
				if isSelected.MatchString(r.name()) {
					begin := time.Now()
					results = append(results, r.measure())
					log.Printf("%s: %.1f, measured in %.1f s", r.name(), results[len(results)-1].ratio(), time.Since(begin).Seconds())
				}
			}
		})
	}
	if len(results) == 0 {
		b.Fatalf("no row was measured; -rows is %q", *selection)
	}
	printTable(results)
}

// printTable prints Markdown, with a ratio in bold if it misses its target.
func printTable(results []result) {
	slices.SortFunc(results, worstFirst)
	fmt.Println("\n| Feature | Interface | Input | Cost | Floor | Ratio | Target |\n|---|---|---|--:|---|--:|--:|")
	for _, r := range results {
		ratio, target := fmt.Sprintf("%.1f", r.ratio()), ""
		if r.target > 0 {
			target = fmt.Sprint(r.target)
		}
		if r.target > 0 && r.ratio() > r.target {
			ratio = fmt.Sprintf("**%.2f**", r.ratio())
		}
		fmt.Printf("| %s | %s | %s | %s | %s, %s | %s | %s |\n",
			r.feature, r.via, r.input, durationText(r.costTime), r.floorName, durationText(r.floorTime), ratio, target)
	}
}

func durationText(d time.Duration) string { return humanize.SIWithDigits(d.Seconds(), 1, "s") }

func countText(n int, things string) string { return humanize.Comma(int64(n)) + " " + things }

func sizeText(bytes int) string { return humanize.SIWithDigits(float64(bytes), 0, "B") }
