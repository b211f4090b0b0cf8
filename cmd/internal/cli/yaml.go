package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"go.yaml.in/yaml/v4"
)

// ReadYAMLFile is like [ReadYAML], for a file. Its errors omit the path.
func ReadYAMLFile(path string, mibMax int) (*yaml.Node, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, withoutPath(err)
	}
	defer func() { _ = file.Close() }()
	return ReadYAML(file, mibMax)
}

// ReadYAML returns the root of the only document in r, or nil if r has nothing but comments. It
// handles JSON, byte-order marks, UTF-16 and CRLF.
func ReadYAML(r io.Reader, mibMax int) (root *yaml.Node, _ error) {
	text, err := io.ReadAll(io.LimitReader(r, int64(mibMax)<<20+1))
	if err != nil {
		return nil, withoutPath(err)
	}
	if len(text) > mibMax<<20 {
		return nil, fmt.Errorf("the file is larger than %d MiB", mibMax)
	}
	if parser := newJSONParser(text); parser != nil {
		if root, err = parser.parseValue(); err != nil || root.ShortTag() == "!!null" {
			return nil, err
		}
		return root, nil
	}
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return root, nil
		} else if err != nil {
			return nil, fmt.Errorf("%w; %s", err, syntaxHint(string(text)))
		}
		switch next := document.Content[0]; {
		case next.ShortTag() == "!!null": // only comments
		case root != nil:
			return nil, fmt.Errorf("line %d: the file has a second YAML document; remove the ---", next.Line)
		default:
			root = next
		}
	}
}

func withoutPath(err error) error {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return pathErr.Err
	}
	return err
}

// syntaxHint returns advice for invalid YAML. It names what a copy from a web page may have added.
func syntaxHint(text string) string {
	for i, line := range strings.Split(text, "\n") {
		code, _, _ := strings.Cut(line, "#")
		switch {
		case strings.HasPrefix(code, "```"):
			return fmt.Sprintf("line %d is a Markdown fence: remove it", i+1)
		case strings.Contains(code, "\u00a0"):
			return fmt.Sprintf("line %d has a no-break space: replace it with a space", i+1)
		}
	}
	return `the file must be YAML in UTF-8 or UTF-16, indented with spaces, with quotes around values such as "*" and "[::]:7420"`
}

// ResolveAlias returns the node that n refers to, or n if it is no alias.
func ResolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// ScalarText returns a single value as it is written, so that 1.10 does not become 1.1.
func ScalarText(n *yaml.Node) (string, error) {
	n = ResolveAlias(n)
	switch {
	case n.Kind != yaml.ScalarNode:
		return "", errors.New("want a single value, not a list or nested keys")
	case n.ShortTag() == "!!null":
		return "", errors.New("the value is missing; set it, or remove the line")
	}
	return n.Value, nil
}
