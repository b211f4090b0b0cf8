package admincmd

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file reads the file of berth kind apply.

const (
	// kindFileMiBMax limits the file. berth kind list -o json prints about 150 bytes for a kind.
	kindFileMiBMax = 4
	// kindFileErrorsMax limits the errors that are reported for one file.
	kindFileErrorsMax = 10

	kindFileShape = `want "kinds:", and below it a "- name: NAME" for each kind`
)

// kindStateKeys are the keys that berth kind list prints for a kind, and that are no settings.
var kindStateKeys = []string{"members", "awaitsMembers"}

// readKindFile returns the kinds in a file, or in stdin if path is "-". It fills in all defaults
// except the strategy, whose default depends on the cluster.
func readKindFile(path string, stdin io.Reader) (_ []*apiv1.Kind, err error) {
	var root *yaml.Node
	if path == "-" {
		path = "standard input"
		root, err = cli.ReadYAML(stdin, kindFileMiBMax)
	} else {
		root, err = cli.ReadYAMLFile(path, kindFileMiBMax)
	}
	if err != nil {
		return nil, cli.Usagef("%s: %w", path, err)
	}
	if root == nil {
		return nil, cli.Usagef("%s is empty; %s", path, kindFileShape)
	}
	p := &kindFileParser{path: path, lines: map[string]int{}}
	kinds := p.parseFile(root)
	if p.errs != nil {
		return nil, cli.Usagef("%w", errors.Join(p.errs...))
	}
	return kinds, nil
}

// kindFileParser collects the errors of one file.
type kindFileParser struct {
	path  string
	lines map[string]int // the line of each kind's name
	errs  []error
}

func (p *kindFileParser) errorf(at *yaml.Node, format string, args ...any) {
	if p.gaveUp() {
		return
	}
	problem := fmt.Sprintf(format, args...)
	if len(p.errs) == kindFileErrorsMax {
		problem = "too many errors; the rest of the file was not checked"
	}
	p.errs = append(p.errs, fmt.Errorf("%s, line %d: %s", p.path, at.Line, problem))
}

func (p *kindFileParser) gaveUp() bool { return len(p.errs) > kindFileErrorsMax }

func (p *kindFileParser) parseFile(root *yaml.Node) (kinds []*apiv1.Kind) {
	if root.Kind != yaml.MappingNode {
		p.errorf(root, kindFileShape)
		return nil
	}
	list := p.valuesByKey(root, []string{"kinds"}, []string{"read"})["kinds"]
	if list == nil {
		p.errorf(root, kindFileShape)
		return nil
	}
	if list.Kind != yaml.SequenceNode {
		p.errorf(list, kindFileShape)
		return nil
	}
	for _, item := range list.Content {
		if p.gaveUp() {
			break
		}
		kinds = append(kinds, p.parseKind(cli.ResolveAlias(item)))
	}
	return kinds
}

func (p *kindFileParser) parseKind(item *yaml.Node) *apiv1.Kind {
	if item.Kind != yaml.MappingNode {
		p.errorf(item, kindFileShape)
		return nil
	}
	keys := []string{"name"}
	for _, f := range kindFields {
		keys = append(keys, f.key)
	}
	values := p.valuesByKey(item, keys, kindStateKeys)
	name := p.parseName(item, values["name"])
	var settings placement.KindSettings
	for _, f := range kindFields {
		value := values[f.key]
		if value == nil {
			continue
		}
		if err := f.parse(&settings, value); err != nil {
			p.errorf(value, "invalid %s: %v", f.key, err)
		}
	}
	strategy := settings.Strategy
	settings.Normalize()
	settings.Strategy = strategy
	return kindSettings(name, settings)
}

// parseName returns the name of the kind in item. value is nil if the key is missing.
func (p *kindFileParser) parseName(item, value *yaml.Node) string {
	if value == nil {
		p.errorf(item, "the kind has no name")
		return ""
	}
	name, err := cli.ScalarText(value)
	if err == nil {
		err = placement.ValidateKind(name)
	}
	switch {
	case err != nil:
		p.errorf(value, "invalid name: %v", err)
	case p.lines[name] != 0:
		p.errorf(value, "the kind %s is already on line %d", name, p.lines[name])
	default:
		p.lines[name] = value.Line
	}
	return name
}

// valuesByKey returns the values of a mapping. It reports repeated keys, and those that are neither
// known nor ignored.
func (p *kindFileParser) valuesByKey(mapping *yaml.Node, known, ignored []string) map[string]*yaml.Node {
	values, lines := map[string]*yaml.Node{}, map[string]int{}
	for pair := range slices.Chunk(mapping.Content, 2) {
		key := pair[0].Value
		switch {
		case p.gaveUp():
			return values
		case !slices.Contains(known, key) && !slices.Contains(ignored, key):
			p.errorf(pair[0], "unknown field %.80q; %s", key, suggestField(key, known))
		case lines[key] != 0:
			p.errorf(pair[0], "%s is already set on line %d", key, lines[key])
		default:
			values[key], lines[key] = pair[1], pair[0].Line
		}
	}
	return values
}

// suggestField returns a hint for an unknown key. It recognizes the spellings of the flags and of
// protobuf, such as min-members and min_members.
func suggestField(key string, known []string) string {
	if key == "<<" {
		return "merge keys are not supported, so repeat the settings"
	}
	folded := strings.NewReplacer("-", "", "_", "", " ", "").Replace(key)
	for _, name := range known {
		if strings.EqualFold(name, folded) {
			return "did you mean " + name + "?"
		}
	}
	return "the fields here are: " + strings.Join(known, ", ")
}
