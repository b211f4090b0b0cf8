package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/apiv1"
)

// Within the limits, readRequest returns the same value or error as encoding/json.
func FuzzReadRequest(f *testing.F) {
	for _, body := range []string{
		"", " \n", "null", "1x", `"text"`, "[{}]", "{", "{]", "{} {", "\n {}\n", `{"level"}`, `{"level":1,}`, `{"minIndex":1e}`,
		`{"level":1,"level":2}`, "{\"\xff\":1}", `{"other":{"identities":[1]}}`,
		`{"identities":null}`, `{"identities":[`, `{"identities":[{},]}`, `{"identities":[{}}}`, `{"identities":[{"kind":"a","key":"b"},{}]}`,
		`{"require":{"a":"b","a":"c"}}`, `{"require":{1:2}}`, `{"require":{"a"}}`, `{"require":["a"]}`,
	} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var want json.RawMessage
		wantErr := json.NewDecoder(bytes.NewReader(body)).Decode(&want)
		for _, request := range []proto.Message{&apiv1.BatchLookupRequest{}, &apiv1.SetKindRequest{}} {
			got, err := readRequest(bytes.NewReader(body), request.ProtoReflect().Descriptor())
			if err != nil && strings.Contains(err.Error(), "are allowed") {
				continue // TestHTTP_ItemLimits has those
			}
			if !bytes.Equal(got, want) || fmt.Sprint(err) != fmt.Sprint(wantErr) {
				t.Errorf("%q as a %T: got %q, %v; want %q, %v", body, request, got, err, want, wantErr)
			}
		}
	})
}
