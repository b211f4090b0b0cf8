package output_test

import (
	"encoding/csv"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/berth/berth/cmd/internal/idlist"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/testing/testseed"
)

func csvText(t *testing.T, fill func(*output.Records)) string {
	var out strings.Builder
	if err := (&output.Printer{Out: &out}).CSV(fill); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestCSV_FormulasStayText(t *testing.T) {
	for _, tt := range []struct {
		key   string
		cells []any
		want  string
	}{
		{"a;1", []any{"=1", "+1", "-1", "@a", " =1", "a;=1", "web-1", "", 7}, `"cart/a;1",'=1,'+1,'-1,'@a,' =1,a;'=1,web-1,,7`},
		{"=1", []any{"web-1", ""}, `cart/=1,web-1,`},
		// If a spreadsheet splits at semicolons, only a quote at the end of the line closes the first.
		{"a;=1;b", []any{"=1", "", 7}, `"cart/a;=1;b","'=1","","7"`},
		{`a;" =1`, []any{"web-1", ""}, `"cart/a;"" =1","web-1",""`},
	} {
		if got := csvText(t, func(r *output.Records) { r.IdentityRow("cart", tt.key, tt.cells...) }); got != tt.want+"\n" {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}

// With its header, a row reads back as its identity. Without, it is rejected.
func TestCSV_ReadsBackExactly(t *testing.T) {
	random := rand.New(rand.NewPCG(testseed.Get(t), 0))
	parts := []string{"=", "+", "-", "@", "'", `"`, ",", ";", " ", "\u00a0", "\u200d", "/", `\`, "007", "id", "é"}
	for range 500 {
		key := ""
		for range 1 + random.IntN(5) {
			key += parts[random.IntN(len(parts))]
		}
		row := csvText(t, func(r *output.Records) { r.IdentityRow("cart", key, "cart", "settled") })
		if cells, err := csv.NewReader(strings.NewReader(row)).Read(); err != nil || cells[0] != "cart/"+key {
			t.Errorf("%q: got the cells %q (%v), want the key %q", row, cells, err, key)
		}
		for header, want := range map[string]string{"identity,kind,phase\n": key, "": ""} {
			got := ""
			for id := range idlist.Read(strings.NewReader(header+row), idlist.Options{}) {
				got += id.Key
			}
			if got != want {
				t.Errorf("%q: got the key %q, want %q", header+row, got, want)
			}
		}
	}
}
