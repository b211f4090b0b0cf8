package clientcmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient/apiv1"
)

// readFlags holds the flags that select the consistency level of a lookup.
type readFlags struct {
	consistency  string
	maxStaleness time.Duration
	minIndex     uint64
}

func (r *readFlags) addTo(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&r.consistency, "consistency", "leased", "consistency level: leased, leader or stale; the first two are linearizable")
	cli.SetEnum(f, "consistency", "leased", "leader", "stale")
	f.DurationVar(&r.maxStaleness, "max-staleness", 0, "with --consistency stale: fail if the state may be older than this")
	f.Uint64Var(&r.minIndex, "min-index", 0, "fail if the state does not include this log index")
}

func (r *readFlags) level() (apiv1.Level_Name, error) {
	level, ok := apiv1.Level_Name_value[strings.ToUpper(r.consistency)]
	if !ok || level == int32(apiv1.Level_UNSPECIFIED) {
		return 0, cli.Usagef("invalid --consistency %q: must be leased, leader or stale", r.consistency)
	}
	if r.maxStaleness != 0 && apiv1.Level_Name(level) != apiv1.Level_STALE {
		return 0, cli.Usagef("--max-staleness requires --consistency stale")
	}
	return apiv1.Level_Name(level), nil
}

func (r *readFlags) staleness() *durationpb.Duration {
	if r.maxStaleness == 0 {
		return nil
	}
	return durationpb.New(r.maxStaleness)
}

// consistencyText describes the consistency guarantee of a response.
func consistencyText(r *apiv1.Read) string {
	at := fmt.Sprintf("index %d, term %d", r.GetIndex(), r.GetTerm())
	switch r.GetLevel() {
	case apiv1.Level_LEASED:
		return fmt.Sprintf("leased: linearizable as of %s, under the read lease that %s granted in term %d: %v left, floor %d", at, r.GrantedBy, r.GrantedTerm,
			r.LeaseLeft.AsDuration().Round(10*time.Millisecond), r.Floor)
	case apiv1.Level_STALE:
		return fmt.Sprintf("stale: as of %s, %s", at, ageText(r))
	}
	return fmt.Sprintf("leader: linearizable as of %s", at)
}

func ageText(r *apiv1.Read) string {
	if r.Age == nil {
		return "of unknown age"
	}
	return fmt.Sprintf("at most %v old", r.Age.AsDuration().Round(time.Millisecond))
}
