package admincmd

import (
	"fmt"
	"os"
	"strings"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/internal/safetext"
)

// accessText describes the role and the kinds of a certificate.
func accessText(p mtls.Profile) string {
	text := "the role " + p.Role.String()
	if p.Role == role.None {
		text = "no role"
	}
	if len(p.Kinds) == 0 {
		return text + ", for all kinds"
	}
	return text + ", for the kinds " + strings.Join(p.Kinds, ",")
}

// widensUnasked reports whether a renewal has gained access that neither --role nor --kinds requested.
func widensUnasked(last, issued mtls.Profile, given func(flag string) bool) bool {
	lostLimit := len(last.Kinds) > 0 && len(issued.Kinds) == 0
	if lostLimit && !given("kinds") {
		return true
	}
	wasServer := last.Role == role.Server || (last.Role == role.None && len(last.Hosts) > 0)
	// Without --role, a role can only change to server or to none, and both have full access.
	return !given("role") && !wasServer && issued.Role != last.Role
}

// warnOfWidening prints the commands that revoke the certificate in path, and issue one with the last access.
func (i *certsCmd) warnOfWidening(name, path string, last, issued mtls.Profile, given func(flag string) bool) error {
	cert, err := mtls.ReadCertificate(path)
	if err != nil {
		return err
	}
	dir := " --dir " + safetext.Shell(i.dir)
	// By serial number, because the name would also revoke the certificate that is in use.
	commands := []string{
		fmt.Sprintf("berth certs revoke --serial %X%s", cert.SerialNumber.Bytes(), dir),
		"rm -- " + safetext.Shell(path), // otherwise the next renewal keeps its hosts
	}
	if os.Getenv("BERTH_HOST") != "" {
		commands = append(commands, "unset BERTH_HOST")
	}
	issue := "berth certs " + name + profileFlags(narrowerProfile(last, issued, given)) + dir
	if given("valid") {
		issue += " --valid " + i.valid.String()
	}
	commands = append(commands, issue)

	cause := name + ".crt was missing"
	if given("host") {
		cause = "--host implies the role server"
	}
	i.Warn(fmt.Sprintf("this renewal widens the access of %s, because %s.\nIt had %s. It now has %s. To undo that, run:\n  %s",
		name, cause, accessText(last), accessText(issued), strings.Join(commands, "\n  ")))
	return nil
}

// narrowerProfile returns the last profile with the changes that the flags requested, if they fit it.
func narrowerProfile(last, issued mtls.Profile, given func(flag string) bool) mtls.Profile {
	p := last
	if given("role") {
		p.Role = issued.Role
	}
	if given("kinds") {
		p.Kinds = issued.Kinds
	}
	if checkKindsApply(p) != nil {
		return last
	}
	return p
}

// profileFlags returns the flags of berth certs for a role and its kinds, each after a space.
func profileFlags(p mtls.Profile) (flags string) {
	switch p.Role {
	case role.None:
	case role.Invalid:
		flags = " --role ROLE"
	default:
		flags = " --role " + p.Role.String()
	}
	if len(p.Kinds) > 0 {
		flags += " --kinds " + safetext.Shell(strings.Join(p.Kinds, ","))
	}
	return flags
}
