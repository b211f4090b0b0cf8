package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/cpuguy83/go-md2man/v2/md2man"
)

// manPages returns the man pages of a command and of all commands below it. They come from the
// binary's own help, because another module cannot import the command tree.
func manPages(b *binary, command []string, short string) ([]file, error) {
	text, err := b.run(append(slices.Clone(command), "--help")...)
	if err != nil {
		return nil, err
	}
	h, err := parseHelp(text)
	if err != nil {
		return nil, fmt.Errorf("the help of %q: %w", command, err)
	}
	name := strings.Join(append([]string{"berth"}, command...), "-")
	pages := []file{{name: name + ".1", content: h.manPage(name, short, b.version, b.time), mode: 0o644}}
	for _, sub := range h.commands {
		below, err := manPages(b, append(slices.Clone(command), sub.term), sub.text)
		if err != nil {
			return nil, err
		}
		pages = append(pages, below...)
	}
	return pages, nil
}

// help is the output of --help, in cobra's format.
type help struct {
	description, usage, examples string
	commands, flags              []definition
}

type definition struct{ term, text string }

var definitionLine = regexp.MustCompile(`(?m)^ +(\S.*?)  +(\S.*)$`)

// continuation is a line break in a flag's text. The flags themselves are indented by up to six spaces.
var continuation = regexp.MustCompile(`\n {7,}`)

// commandLine differs from definitionLine, because one space may follow the longest command.
var commandLine = regexp.MustCompile(`(?m)^  (\S+) +(\S.*)$`)

func parseHelp(text string) (h help, _ error) {
	description, rest, ok := strings.Cut(text, "\n\nUsage:\n")
	if !ok {
		return h, fmt.Errorf("no usage in %q", text)
	}
	h.description = description
	for section := range strings.SplitSeq("Usage:\n"+rest, "\n\n") {
		switch title, body, _ := strings.Cut(section, ":\n"); {
		case strings.HasPrefix(section, " "): // the examples continue after an empty line
			h.examples += "\n\n" + section
		case title == "Usage":
			h.usage = body
		case title == "Examples":
			h.examples = body
		case title == "Aliases":
			h.description += "\n\nAliases: " + strings.TrimSpace(body)
		case strings.HasPrefix(strings.TrimSpace(body), "-"): // a group of flags
			for _, m := range definitionLine.FindAllStringSubmatch(continuation.ReplaceAllString(body, " "), -1) {
				h.flags = append(h.flags, definition{m[1], m[2]})
			}
		default: // a group of commands
			for _, m := range commandLine.FindAllStringSubmatch(body, -1) {
				if m[1] != "help" {
					h.commands = append(h.commands, definition{m[1], m[2]})
				}
			}
		}
	}
	return h, nil
}

// manPage returns the help as roff.
func (h help) manPage(name, short, version string, date time.Time) []byte {
	page := fmt.Appendf(nil, "%% %q \"1\" %q \"berth %s\" \"berth manual\"\n\n# NAME\n\n%s - %s\n\n# SYNOPSIS\n\n%s# DESCRIPTION\n\n",
		strings.ToUpper(name), date.UTC().Format(time.DateOnly), version, name, escape(short), verbatim(h.usage))
	for paragraph := range strings.SplitSeq(h.description, "\n\n") {
		if strings.Contains(paragraph, "  ") || strings.Contains(paragraph, "\t") { // a table, or code
			page = append(page, verbatim(paragraph)...)
		} else {
			page = fmt.Appendf(page, "%s\n\n", escape(strings.ReplaceAll(strings.TrimSpace(paragraph), "\n", " ")))
		}
	}
	list := func(title, prefix, suffix string, items []definition) {
		if len(items) > 0 {
			page = fmt.Appendf(page, "# %s\n\n", title)
		}
		for _, d := range items {
			page = fmt.Appendf(page, "**%s**%s\n: %s\n\n", escape(prefix+d.term), suffix, escape(d.text))
		}
	}
	list("COMMANDS", name+"-", "(1)", h.commands)
	list("OPTIONS", "", "", h.flags)
	if h.examples != "" {
		page = fmt.Appendf(page, "# EXAMPLES\n\n%s", verbatim(h.examples))
	}
	return md2man.Render(fmt.Appendf(page, "# SEE ALSO\n\n**berth**(1), and the manual at %s\n", escape(homepage)))
}

var markdownSyntax = regexp.MustCompile("[\\\\`*_\\[\\]<>#|&:~]")

// escape returns Markdown that renders as text.
func escape(text string) string { return markdownSyntax.ReplaceAllString(text, `\$0`) }

// verbatim returns a Markdown code block.
func verbatim(text string) string { return "```\n" + strings.Trim(text, "\n") + "\n```\n\n" }
