package jobcalls

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/runner"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file lists jobs from the headers of their rows.

const (
	// pageBytesMax limits the items of a page. A page shares the member's stream with its keepalives.
	pageBytesMax = 64 << 10
	// lastMs is the end of the year 9999, after which a timestamp has no JSON.
	lastMs = 253_402_300_799_000
)

// position is the place after which a page begins: a key, or one entry of a key that has more than fit into a page.
type position struct{ key, token string }

var errPageToken = errors.New("invalid page token: must be the next_page_token of the same call")

// String returns the page token.
func (p position) String() string {
	encode := base64.RawURLEncoding.EncodeToString
	return "k" + encode([]byte(p.key)) + "." + encode([]byte(plainText(p.token)))
}

func parsePosition(text string) (position, error) {
	if text == "" {
		return position{}, nil
	}
	rest, hasPrefix := strings.CutPrefix(text, "k")
	keyText, tokenText, hasDot := strings.Cut(rest, ".")
	key, badKey := base64.RawURLEncoding.DecodeString(keyText)
	token, badToken := base64.RawURLEncoding.DecodeString(tokenText)
	if !hasPrefix || !hasDot || badKey != nil || badToken != nil {
		return position{}, errPageToken
	}
	return position{string(key), string(token)}, nil
}

// listing builds one page.
type listing struct {
	req   *apiv1.ListJobsRequest
	now   time.Time
	page  *apiv1.ListJobsResponse
	bytes int
	at    position // of the last item or the last complete row
}

func (s *Server) list(ctx context.Context, req *apiv1.ListJobsRequest) (*apiv1.ListJobsResponse, error) {
	at, err := parsePosition(req.PageToken)
	if err != nil {
		return nil, err
	}
	l := &listing{req: req, now: time.Now(), page: &apiv1.ListJobsResponse{}, at: at}
	isComplete, err := l.read(ctx, s.Table)
	if !isComplete {
		l.page.NextPageToken = l.at.String()
	}
	return l.page, err
}

// read adds rows until the page is full, or its time has run out. It reports whether no row is left.
func (l *listing) read(ctx context.Context, table Table) (isComplete bool, _ error) {
	until := pageDeadline(ctx)
	if l.req.Key != "" {
		return l.readRow(ctx, table, l.req.Key)
	}
	if l.at.token != "" {
		if fits, err := l.readRow(ctx, table, l.at.key); !fits {
			return false, err
		}
	}
	for {
		page, err := table.Headers(ctx, l.req.Kind, l.at.key)
		if err != nil {
			return false, err
		}
		l.page.Rows += uint64(page.Rows)
		for _, row := range page.Headers {
			if !l.addRow(row) {
				return false, nil
			}
		}
		if page.Next == "" {
			return true, nil
		}
		if l.at = (position{key: page.Next}); time.Now().After(until) {
			return false, nil
		}
	}
}

func (l *listing) readRow(ctx context.Context, table Table, key string) (fits bool, _ error) {
	text, err := table.Header(ctx, placement.Identity{Kind: l.req.Kind, Key: key})
	if err != nil {
		return false, err
	}
	l.page.Rows++
	return l.addRow(jobrow.StoredHeader{Key: key, Text: text}), nil
}

// addRow adds the selected entries of a row that follow the position, and reports whether all have fitted.
func (l *listing) addRow(row jobrow.StoredHeader) (fits bool) {
	header, err := jobrow.ParseHeader(row.Text)
	if err != nil {
		return l.addUnreadable(row.Key, err)
	}
	entries := header.Entries()
	if l.at.key == row.Key {
		// If the last listed entry is gone, the row starts again. Entries mostly finish in order, so few are repeated.
		entries = entries[slices.IndexFunc(entries, func(e jobrow.Entry) bool { return e.Token == l.at.token })+1:]
	}
	for _, e := range entries {
		isFailing := e.HasFailed() || runner.IsOverdue(&e, l.now)
		if !(runner.Selection{Token: l.req.Token, Name: l.req.Name}).Matches(&e) || (l.req.Failing && !isFailing) {
			continue
		}
		job := l.describe(row.Key, &e)
		if !l.makeRoom(job) {
			return false
		}
		l.page.Jobs = append(l.page.Jobs, job)
		l.at = position{row.Key, e.Token}
	}
	l.at = position{key: row.Key}
	return true
}

// addUnreadable lists a row whose header is invalid. Its key cannot be loaded either, so an operator must know of it.
func (l *listing) addUnreadable(key string, err error) (fits bool) {
	item := &apiv1.Error{
		Reason:   string(apiv1.ReasonMemberFailed),
		Message:  plainText(fmt.Sprintf("%s/%s: %v", l.req.Kind, key, err)),
		Metadata: map[string]string{"kind": l.req.Kind, "key": plainText(key)},
	}
	if !l.makeRoom(item) {
		return false
	}
	l.page.Unreadable = append(l.page.Unreadable, item)
	l.at = position{key: key}
	return true
}

// makeRoom counts an item, and reports whether it fits into the page. The first always does.
func (l *listing) makeRoom(item proto.Message) bool {
	const framingBytes = 3
	l.bytes += proto.Size(item) + framingBytes
	items := len(l.page.Jobs) + len(l.page.Unreadable)
	return items == 0 || (items < int(l.req.PageSize) && l.bytes <= pageBytesMax)
}

// describe converts an entry. It leaves out the arguments, which are the users' data.
func (l *listing) describe(key string, e *jobrow.Entry) *apiv1.Job {
	job := &apiv1.Job{
		Kind: l.req.Kind, Key: plainText(key), Name: plainText(e.Name), Token: plainText(jobrow.IdempotencyKey(e.Token)),
		Id: plainText(e.ID), To: plainText(e.To), Attempts: uint32(max(e.Tries, 0)), Due: timestampOf(e.At), Error: plainText(e.Error),
	}
	if e.FailedAt != 0 {
		job.FailedAt = timestampOf(e.FailedAt)
	}
	switch {
	case e.Sent:
		job.State = apiv1.Job_RECEIPT
	case e.HasFailed():
		job.State = apiv1.Job_FAILED
	case e.At <= l.now.UnixMilli() || e.IsMessage(): // a message has a later time only behind one that has failed
		job.State = apiv1.Job_DUE
	default:
		job.State = apiv1.Job_SCHEDULED
	}
	return job
}

func timestampOf(ms int64) *timestamppb.Timestamp {
	return timestamppb.New(time.UnixMilli(min(max(ms, 0), lastMs)))
}
