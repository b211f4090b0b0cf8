package clientcmd

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/source"
	"github.com/berth/berth/lookupclient/apiv1"
)

// readFlags holds the flags that select the consistency level of a lookup.
type readFlags struct {
	from         source.Flags
	maxStaleness time.Duration
	minIndex     uint64
}

func (r *readFlags) addTo(c *cobra.Command) {
	f := c.Flags()
	r.from.AddTo(c)
	cli.HeedEnvironment(f, "consistency")
	f.DurationVar(&r.maxStaleness, "max-staleness", 0, "with --consistency stale: fail if the state may be older than this")
	f.Uint64Var(&r.minIndex, "min-index", 0, "fail if the state does not include this log index")
}

func (r *readFlags) level() (apiv1.Level_Name, error) {
	level, err := r.from.Level()
	if err != nil {
		return 0, err
	}
	if r.maxStaleness != 0 && level != apiv1.Level_STALE {
		return 0, cli.Usagef("--max-staleness requires --consistency stale")
	}
	return level, nil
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
		return fmt.Sprintf("leased: linearizable as of %s, under the read lease that %s granted in term %d: %v left, floor %d",
			at, r.GrantedBy, r.GrantedTerm, r.LeaseLeft.AsDuration().Round(10*time.Millisecond), r.Floor)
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
