package jobcalls

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// slowTable has sorted rows, and needs 100 ms for a page of four.
type slowTable struct {
	Table
	rows []jobrow.StoredHeader
}

func (t slowTable) Headers(_ context.Context, _, after string) (jobrow.HeaderPage, error) {
	time.Sleep(100 * time.Millisecond)
	rest := slices.DeleteFunc(slices.Clone(t.rows), func(row jobrow.StoredHeader) bool { return row.Key <= after })
	if len(rest) <= 4 {
		return jobrow.HeaderPage{Headers: rest, Rows: len(rest)}, nil
	}
	return jobrow.HeaderPage{Headers: rest[:4], Rows: 4, Next: rest[3].Key}, nil
}

func (t slowTable) Header(_ context.Context, id placement.Identity) (string, error) {
	return t.rows[slices.IndexFunc(t.rows, func(row jobrow.StoredHeader) bool { return row.Key == id.Key })].Text, nil
}

// Whatever the rows contain, each page can be encoded and is small and quick, and the pages have each job once.
func TestList_Pages(t *testing.T) {
	var table slowTable
	var want []string
	for i := range 200 {
		key, header := fmt.Sprintf("%03d\xff", i), &jobrow.Header{}
		for j := range []int{0, 0, 1, 3, 0, 0, 0, 150}[i%8] {
			token := fmt.Sprint(i, "-", j)
			header = header.With(jobrow.Entry{Token: token, Name: strings.Repeat("é", 5000*(j%2)), At: 1 << 62, Error: "a\x00\n"})
			want = append(want, token)
		}
		table.rows = append(table.rows, jobrow.StoredHeader{Key: key, Text: header.Encode()})
	}
	table.rows[8].Text = "{\xff"

	for _, filter := range []*apiv1.ListJobsRequest{{PageSize: 1000}, {PageSize: 77}, {PageSize: 1000, Name: "none"}} {
		synctest.Test(t, func(t *testing.T) {
			var got []string
			var unreadable int
			for isFirst := true; isFirst || filter.PageToken != ""; isFirst = false {
				began := time.Now()
				call := &apiv1.JobCall{Timeout: durationpb.New(time.Minute), Request: &apiv1.JobCall_List{List: filter}}
				reply := (&Server{Table: table}).Serve(t.Context(), call)
				page := reply.GetList()
				if _, err := protojson.Marshal(reply); err != nil || page == nil {
					t.Fatalf("got the error %v for the reply %.200v", err, reply)
				}
				size, took := proto.Size(reply), time.Since(began)
				if size > pageBytesMax+4096 || len(page.Jobs) > int(filter.PageSize) || took > pageTime+100*time.Millisecond {
					t.Fatalf("a page has %d jobs and %d bytes, and has taken %v", len(page.Jobs), size, took)
				}
				for _, job := range page.Jobs {
					got = append(got, job.Token)
				}
				unreadable, filter.PageToken = unreadable+len(page.Unreadable), page.NextPageToken
			}
			if isRight := slices.Equal(got, want); isRight != (filter.Name == "") || unreadable != 1 {
				t.Errorf("%v: got %d of %d jobs, and %d unreadable rows, want 1", filter, len(got), len(want), unreadable)
			}
		})
	}
}
