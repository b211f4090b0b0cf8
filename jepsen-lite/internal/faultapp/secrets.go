package faultapp

import (
	"regexp"
	"slices"
	"strings"
	"sync"
)

const (
	mask       = "***"
	secretName = `(?i:_pass|password|passwd|pwd|secret|token|(?:api|secret|access)[_-]?key)`
	// secretBytesMin keeps a header such as "Version: 2" from masking every 2 in a message.
	secretBytesMin = 4
)

var (
	// secretPatterns each have three groups, of which the second is the secret. They are compiled at their first
	// use, because every command of berth would pay for that at its start.
	secretPatterns = sync.OnceValue(func() []*regexp.Regexp {
		return []*regexp.Regexp{
			regexp.MustCompile(`(://[^\s:/@]*:)(\S+)(@)`),                     // a URL
			regexp.MustCompile(`(\w:)(\S+)(@tcp\()`),                          // MySQL's driver for Go
			regexp.MustCompile(`(` + secretName + `"?[=:] ?["'])([^"']+)(.)`), // a quoted value
			regexp.MustCompile(`(` + secretName + `=)([^\s&;"']+)()`),         // a variable or a parameter
			regexp.MustCompile(`(-` + secretName + ` +)(\S+)()`),              // a flag in a script
		}
	})
	secretFlag = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^-[\w-]*` + secretName + `$`) })
)

// secrets collects the headers and passwords of a run, because a service may quote them in its
// errors. It is safe for concurrent use.
type secrets struct {
	mu    sync.Mutex
	known []string // the longest first, because one may contain another
}

// add remembers a secret and its parts, such as the token after "Bearer" or the value of a cookie.
func (s *secrets) add(secret string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	parts := strings.FieldsFunc(secret, func(r rune) bool { return strings.ContainsRune(" =;", r) })
	for _, part := range append(parts, secret) {
		if len(part) >= secretBytesMin && !slices.Contains(s.known, part) {
			s.known = append(s.known, part)
		}
	}
	slices.SortFunc(s.known, func(a, b string) int { return len(b) - len(a) })
}

// hide masks the known secrets in a text from the service, and whatever looks like a password.
func (s *secrets) hide(text string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, secret := range s.known {
		text = strings.ReplaceAll(text, secret, mask)
	}
	text, _ = maskPasswords(text)
	return text
}

func maskPasswords(text string) (masked string, found []string) {
	for _, pattern := range secretPatterns() {
		for _, match := range pattern.FindAllStringSubmatch(text, -1) {
			found = append(found, match[2])
		}
		text = pattern.ReplaceAllString(text, "${1}"+mask+"${3}")
	}
	return text, found
}

// extract returns c without its headers and passwords, and remembers those.
func (s *secrets) extract(c Config) Config {
	strip := func(text string) string {
		text, found := maskPasswords(text)
		for _, secret := range found {
			s.add(secret)
		}
		return text
	}
	c.Write, c.Read = strip(c.Write), strip(c.Read)
	if strip(c.Prepare) != "" {
		c.Prepare = mask // it usually logs in, in any way
	}
	c.Headers = slices.Clone(c.Headers)
	for i, header := range c.Headers {
		name, value, _ := strings.Cut(header, ":")
		s.add(strings.TrimSpace(value))
		c.Headers[i] = name + ": " + mask
	}
	c.Command = slices.Clone(c.Command)
	for i, word := range c.Command {
		c.Command[i] = strip(word)
		if i > 0 && secretFlag().MatchString(c.Command[i-1]) {
			s.add(word)
			c.Command[i] = mask
		}
	}
	return c
}
