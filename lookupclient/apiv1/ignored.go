package apiv1

import (
	"slices"
	"strings"
)

// CheckIgnored returns UNSUPPORTED_VERSION if a successful response shows that the leader has ignored
// a field of the request, because its version predates that field. The rest of the request was
// applied.
func CheckIgnored(request, response any) error {
	field := ignoredField(request, response)
	if field == "" {
		return nil
	}
	message := "the leader is too old for " + field + " and has ignored it; the rest of the request was applied"
	return Status(ReasonUnsupportedVersion, message, nil, 0).Err()
}

func ignoredField(request, response any) string {
	switch resp := response.(type) {
	case *PlaceResponse:
		if req, _ := request.(*PlaceRequest); req.GetKeep() && !resp.GetKept() {
			return "keep"
		}
	case *BatchPlaceResponse:
		notKept := func(r *PlaceResult) bool { return r.GetError() == nil && !r.GetKept() }
		if req, _ := request.(*BatchPlaceRequest); req.GetKeep() && slices.ContainsFunc(resp.GetResults(), notKept) {
			return "keep"
		}
	case *SetKindResponse:
		req, _ := request.(*SetKindRequest)
		if req.GetRebalance() && !resp.GetKind().GetRebalance() {
			return "rebalance"
		}
		if req.GetMinMembers() > 1 && resp.GetKind().GetMinMembers() == 0 {
			return "min_members"
		}
		by := strings.ToLower(strings.TrimSpace(req.GetRebalanceBy()))
		if by != "" && by != "identities" && resp.GetKind().GetRebalanceBy() == "" {
			return "rebalance_by"
		}
	}
	return ""
}
