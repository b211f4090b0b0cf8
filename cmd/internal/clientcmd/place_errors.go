package clientcmd

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/berth/berth/lookupclient/apiv1"
)

// similarErrorsMax is how many errors with the same reason and kind berth place prints.
const similarErrorsMax = 3

// errorCause is what similar errors share. Their messages differ, because they name the identity.
type errorCause struct{ reason, kind string }

// similarErrors keeps one cause, such as a kind that no member hosts, from filling the terminal.
type similarErrors struct {
	counts  map[errorCause]int
	omitted []errorCause // in the order of the input
}

// filter counts errs, and returns those that are among the first of their cause.
func (s *similarErrors) filter(errs []*apiv1.Error) (first []*apiv1.Error) {
	if s.counts == nil {
		s.counts = map[errorCause]int{}
	}
	for _, e := range errs {
		cause := errorCause{e.Reason, e.Metadata["kind"]}
		s.counts[cause]++
		switch n := s.counts[cause]; {
		case n <= similarErrorsMax:
			first = append(first, e)
		case n == similarErrorsMax+1:
			s.omitted = append(s.omitted, cause)
		}
	}
	return first
}

// summaries returns one error for each cause of which filter has omitted some.
func (s *similarErrors) summaries() (errs []*apiv1.Error) {
	for _, cause := range s.omitted {
		message := fmt.Sprintf("and %s more", humanize.Comma(int64(s.counts[cause]-similarErrorsMax)))
		if cause.kind != "" {
			message += " of the kind " + cause.kind
		}
		errs = append(errs, &apiv1.Error{Reason: cause.reason, Message: message + "; -o jsonl without --quiet lists each"})
	}
	return errs
}
