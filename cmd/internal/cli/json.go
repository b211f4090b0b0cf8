package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// jsonParser converts JSON to the nodes of the YAML parser. That parser rejects some valid JSON: an
// escaped slash, a surrogate pair, and a tab before the first token.
type jsonParser struct {
	decoder *json.Decoder
	text    []byte
	counted int64 // the offset up to which line is known
	line    int
}

// newJSONParser returns nil unless file is valid JSON in UTF-8, or in UTF-16 with a byte-order mark.
func newJSONParser(file []byte) *jsonParser {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), file)
	if err != nil || !utf8.Valid(text) || !json.Valid(text) {
		return nil
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber() // keeps 1.10 as it is written
	return &jsonParser{decoder: decoder, text: text, line: 1}
}

// parseValue reads the next value or key. [json.Valid] has limited the depth of the recursion.
func (p *jsonParser) parseValue() (*yaml.Node, error) {
	token, err := p.decoder.Token()
	if err != nil {
		return nil, err
	}
	n := &yaml.Node{Kind: yaml.ScalarNode, Line: p.currentLine()}
	switch token {
	case json.Delim('{'):
		n.Kind = yaml.MappingNode
	case json.Delim('['):
		n.Kind = yaml.SequenceNode
	case nil:
		n.Tag, n.Value = "!!null", "null"
		return n, nil
	default: // the callers parse numbers and booleans from their text
		n.Tag, n.Value = "!!str", fmt.Sprint(token)
		return n, nil
	}
	for p.decoder.More() {
		child, err := p.parseValue()
		if err != nil {
			return nil, err
		}
		n.Content = append(n.Content, child)
	}
	_, err = p.decoder.Token() // the closing bracket
	return n, err
}

// currentLine returns the line of the last token.
func (p *jsonParser) currentLine() int {
	end := p.decoder.InputOffset()
	p.line += bytes.Count(p.text[p.counted:end], []byte("\n"))
	p.counted = end
	return p.line
}
