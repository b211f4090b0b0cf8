package callgroup

import (
	"slices"

	"github.com/berth/berth/lookupclient/apiv1"
)

// WellFormed reports whether the lists of s, which may be nil, fit together.
func WellFormed(s *apiv1.SettledResults) bool {
	n := len(s.GetIds())
	return len(s.GetEpochs()) == n && len(s.GetTemplateIndexes()) == n && len(s.GetCreated()) == n &&
		(n == 0 || int64(slices.Max(s.TemplateIndexes)) < int64(len(s.Templates)))
}
