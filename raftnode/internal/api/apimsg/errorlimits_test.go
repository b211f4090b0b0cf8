package apimsg

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Every error fits the limit and keeps the fields that programs branch on.
func TestFitError_Property(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	text := func(limit int) string {
		alphabet := []string{"a", "%", "é", "語", "🙂", "\u202e", "\u061c"}[r.IntN(7):]
		var b strings.Builder
		for n := r.IntN(limit) - 4; b.Len() < n; {
			b.WriteString(alphabet[r.IntN(len(alphabet))])
		}
		return b.String()
	}
	shortened := 0
	for range 500 {
		data := map[string]string{"kind": strings.Repeat("k", placement.KindBytesMax), "key": text(placement.KeyBytesMax)}
		for i := range r.IntN(placement.AttemptsMax + 1) {
			data[fmt.Sprintf("%s%064d", CandidatePrefix, i)] = text(300)
		}
		message := "start " + text(1<<(4+r.IntN(11))) + " end"
		err := apiv1.Status(apiv1.ReasonNoEligibleMember, message, data, time.Second).Err()

		fitted, item := FitError(err), ItemError(err)
		reason, fittedData, retry := apiv1.ReasonOf(fitted)
		if n := trailerBytes(status.Convert(fitted)); n > trailerBytesMax || reason != apiv1.ReasonNoEligibleMember || retry != time.Second {
			t.Fatalf("%d bytes, reason %q, retry after %v", n, reason, retry)
		}
		if n := proto.Size(item); n > itemErrorBytesMax || item.Reason != string(reason) {
			t.Fatalf("an item of %d bytes, reason %q", n, item.Reason)
		}
		for got, gotData := range map[string]map[string]string{status.Convert(fitted).Message(): fittedData, item.Message: item.Metadata} {
			if !strings.HasPrefix(got, "start ") || !strings.HasSuffix(got, " end") || !utf8.ValidString(got) || got != safetext.Line(got) {
				t.Fatalf("message %q", got)
			}
			if gotData["kind"] != data["kind"] || gotData["key"] != data["key"] || !slices.Equal(slices.Sorted(maps.Keys(gotData)), slices.Sorted(maps.Keys(data))) {
				t.Fatalf("metadata %q, was %q", gotData, data)
			}
		}
		if len(message) < 200 && len(data) < 6 && (item.Message != safetext.Line(message) || !maps.Equal(fittedData, data)) {
			t.Fatalf("a small error was shortened to %q with %q", item.Message, fittedData)
		}
		if strings.Contains(item.Message, "...") {
			shortened++
		}
	}
	if shortened < 50 {
		t.Errorf("only %d errors were too large", shortened)
	}
}
