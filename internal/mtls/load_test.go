package mtls

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// Each form of the files gives the same chain and CAs. In each file, the first block matters.
func TestOpen_EditedFiles(t *testing.T) {
	root, other := issue(t, nil, "ca", time.Hour), issue(t, nil, "ca-other", time.Hour)
	mid := issue(t, root, "ca-mid", time.Hour)
	leaf := issue(t, mid, "s1", time.Hour)
	replace := func(old, with string) func(string) string {
		return func(s string) string { return strings.ReplaceAll(s, old, with) }
	}
	for name, edit := range map[string]func(string) string{
		"byte order marks": replace("-----BEGIN", "\ufeff-----BEGIN"),
		"CRLF":             replace("\n", "\r\n"),
		"CR":               replace("\n", "\r"),
		"blank lines":      replace("\n", " \n\n"),
		"indented":         func(s string) string { return "  " + strings.ReplaceAll(s, "\n", "\n  ") },
		"concatenated":     replace("-----\n-----", "----------"),
		"comments":         replace("-----BEGIN", "# Zürich\n-----BEGIN"),
		"UTF-16":           func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" },
	} {
		t.Run(name, func(t *testing.T) {
			s := openServer(t, edit(leaf.certPEM+mid.certPEM), edit(leaf.keyPEM), edit(root.certPEM+other.certPEM)).Status("s1:1")
			if err := errors.Join(s.Invalid, s.Skipped); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestOpen_NamesCause(t *testing.T) {
	ca := issue(t, nil, "ca", time.Hour)
	c := issue(t, ca, "s1", time.Hour)
	for _, tt := range []struct{ cert, key, ca, field, want string }{
		{"", c.keyPEM, ca.certPEM, "Cert", "empty"},
		{string(c.cert.Raw), c.keyPEM, ca.certPEM, "Cert", "not PEM"},
		{c.keyPEM, c.certPEM, ca.certPEM, "Cert", "no PEM certificate"},
		{c.certPEM[:100] + "\n" + ca.certPEM, c.keyPEM, ca.certPEM, "Cert", "certificate 1 of 2"},
		{ca.certPEM + c.certPEM, c.keyPEM, ca.certPEM, "Cert", `first certificate, "CN=ca", does not match`},
		{c.certPEM, c.certPEM, ca.certPEM, "Key", "found a certificate rather than a key"},
		{c.certPEM, encodePEM("ENCRYPTED PRIVATE KEY", []byte("secret")), ca.certPEM, "Key", "passphrase"},
		{c.certPEM, c.keyPEM, ca.certPEM[:100], "CA", "truncated"},
		{c.certPEM, c.keyPEM, "# " + ca.certPEM, "CA", "no PEM certificate"},
		{c.certPEM, c.keyPEM, ca.certPEM + strings.Repeat("\n", fileBytesMax), "CA", "larger than 4 MiB"},
	} {
		_, err := Open(writeFiles(t, tt.cert, tt.key, tt.ca))
		if e, ok := errors.AsType[*FileError](err); !ok || e.Field != tt.field || !strings.Contains(e.Err.Error(), tt.want) {
			t.Errorf("%v, want %q for %s", err, tt.want, tt.field)
		}
	}
}

func TestStatus_ReportsSkippedCA(t *testing.T) {
	ca := issue(t, nil, "ca", time.Hour)
	c := issue(t, ca, "s1", time.Hour)
	s := openServer(t, c.certPEM, c.keyPEM, ca.certPEM+ca.certPEM[:100]).Status()
	if s.Invalid != nil || !strings.Contains(fmt.Sprint(s.Skipped), "certificate 2 of 2") {
		t.Errorf("status = %+v, want it valid, with certificate 2 of 2 skipped", s)
	}
}
