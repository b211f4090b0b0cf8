package diagnosis

import (
	"cmp"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
)

const (
	// A renewal is due in the last fifth of a certificate's life, but at most renewalLead before its
	// end. Tools that issue short-lived certificates renew them earlier than that.
	renewalShare = 5
	renewalLead  = 14 * 24 * time.Hour
	expiriesMax  = 10
)

// NewExpiry describes a caller's certificate with the given validity.
func NewExpiry(caller string, notBefore, notAfter time.Time) *peerv1.Expiry {
	lead := min(renewalLead, notAfter.Sub(notBefore)/renewalShare)
	return &peerv1.Expiry{Caller: caller, DueUnix: notAfter.Add(-lead).Unix(), EndUnix: notAfter.Unix()}
}

// firstDue returns the certificates whose renewal is due first, one for each caller. It reorders all.
func firstDue(all []*peerv1.Expiry) (first []*peerv1.Expiry) {
	slices.SortFunc(all, func(a, b *peerv1.Expiry) int {
		return cmp.Or(cmp.Compare(a.DueUnix, b.DueUnix), cmp.Compare(a.Caller, b.Caller))
	})
	seen := map[string]bool{}
	for _, e := range all {
		if len(first) < expiriesMax && !seen[e.Caller] {
			seen[e.Caller] = true
			first = append(first, e)
		}
	}
	return first
}

func (a assessment) checkExpiries(reports map[string]*peerv1.Report) {
	var all []*peerv1.Expiry
	for _, r := range reports {
		all = append(all, r.Expiries...)
	}
	for _, e := range firstDue(all) {
		if time.Now().Unix() >= e.DueUnix {
			end := time.Unix(e.EndUnix, 0).UTC().Format(time.RFC3339)
			a.warn(apiv1.Warning_CERTIFICATE_EXPIRING,
				"the certificate of %q, or its CA, expires at %s; its connections are then closed", e.Caller, end)
		}
	}
}
