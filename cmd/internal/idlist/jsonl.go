package idlist

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/berth/berth/placement"
)

// jsonName is an identity in a JSON object. The kind is any type, because in some of berth's
// records "kind" is an object.
type jsonName struct {
	Kind any
	Key  string
}

// jsonRecord has the places in which berth's jsonl output names an identity.
type jsonRecord struct {
	jsonName                  // watch, block list, plan, rebalance, snapshot diff
	Identity         string   // kind/key
	Placement, Block jsonName // place, lookup, list, move, remove; block
	Error            struct{ Metadata jsonName }
}

// parseJSON parses a line of JSON.
func parseJSON(text string) (id placement.Identity, err error) {
	var r jsonRecord
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		return id, fmt.Errorf("invalid JSON record (each line must be one object; a key is a string): %w", err)
	}
	id, err = r.identity()
	// encoding/json replaces invalid UTF-8 and unpaired surrogates with U+FFFD.
	written := strings.Count(text, "\ufffd") + strings.Count(strings.ToLower(text), `\ufffd`)
	if !utf8.ValidString(text) || strings.Count(id.Key, "\ufffd") > written {
		return id, errors.New("the JSON record is not valid UTF-8; save the list as UTF-8")
	}
	return id, err
}

func (r *jsonRecord) identity() (placement.Identity, error) {
	for _, name := range []jsonName{r.jsonName, r.Placement, r.Block, r.Error.Metadata} {
		if kind, _ := name.Kind.(string); name.Key != "" {
			id := placement.Identity{Kind: kind, Key: name.Key}
			return id, id.Validate()
		}
	}
	if r.Identity == "" {
		return placement.Identity{}, errors.New(`the JSON record names no identity: it needs "kind" and "key", or "identity"`)
	}
	return placement.ParseIdentity(r.Identity)
}
