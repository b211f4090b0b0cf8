package workload

import (
	"errors"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// classifyError converts the error of a change to a result, and reports whether the change may have
// been applied. Only an error with a reason other than OUTCOME_UNKNOWN guarantees that nothing
// changed. An error without a reason, such as a deadline, guarantees nothing.
func classifyError(op uint64, err error) (a history.Answer, unknown bool) {
	a = history.Answer{Op: op, Message: shorten(err.Error())}
	e, ok := errors.AsType[*lookupclient.Error](err)
	if !ok {
		return a, true
	}
	a.Reason = string(e.Reason)
	return a, e.Reason == apiv1.ReasonOutcomeUnknown
}

// messageBytesMax limits the length of a recorded error message.
const messageBytesMax = 300

func shorten(s string) string { return s[:min(len(s), messageBytesMax)] }
