package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
)

// validity is how long a new certificate is valid. berth certs has the same default.
const validity = 365 * 24 * time.Hour

// issue creates the plan's certificates in the empty directory staging. It also creates the CA there, unless
// [CertsDir] has one. If the archives need an existing file of CertsDir, issue puts a symbolic link to that
// file into staging. Only regular files are later copied from staging to CertsDir.
func (p *Plan) issue(staging string) error {
	if err := p.reuseAuthority(staging); err != nil {
		return err
	}
	authority, _, err := mtls.OpenAuthority(staging)
	if err != nil {
		return fmt.Errorf("cannot use the CA in %s: %w", CertsDir, errors.Unwrap(err))
	}
	valid := min(validity, time.Until(authority.NotAfter()))
	if valid <= 0 {
		return fmt.Errorf("the CA in %s has expired: replace it first", CertsDir)
	}

	profiles := map[string]mtls.Profile{}
	for _, s := range p.Added {
		profiles[s.Name] = mtls.Profile{Role: role.Server, Hosts: []string{s.Host}}
	}
	if p.IsNewCluster() {
		profiles[adminName] = mtls.Profile{Role: role.Admin}
	}
	if !exists(filepath.Join(CertsDir, backupName+".crt")) {
		profiles[backupName] = mtls.Profile{Role: role.Backup}
	} else if err := reuseBackupCertificate(staging, authority); err != nil {
		return err
	}
	for name, profile := range profiles {
		if _, err := authority.IssueProfile(name, valid, profile); err != nil {
			return err
		}
	}
	return nil
}

// reuseAuthority links the files of the CA in [CertsDir] into staging. Only a new cluster may have no CA yet.
func (p *Plan) reuseAuthority(staging string) error {
	if cert := filepath.Join(CertsDir, mtls.AuthorityCert); !exists(cert) {
		if p.IsNewCluster() {
			return nil
		}
		return cli.Usagef("%s is missing, but %s has the certificates of servers: put their CA back", cert, CertsDir)
	}
	if list := filepath.Join(CertsDir, mtls.AuthorityCRL); !exists(list) {
		return &cli.ExitError{
			Status: cli.ExitUsage,
			Err:    fmt.Errorf("%s is missing, so a new server would accept revoked certificates", list),
			Hint:   "put the CA's revocation list back; if it has never had one, run berth certs revoke --refresh",
		}
	}
	return link(staging, mtls.AuthorityCert, mtls.AuthorityKey, mtls.AuthorityCRL)
}

// reuseBackupCertificate links the existing certificate and key of the backup job into staging. It returns an
// error if the servers would reject that certificate for a backup.
func reuseBackupCertificate(staging string, authority *mtls.Authority) error {
	path := filepath.Join(CertsDir, backupName+".crt")
	cert, err := mtls.ReadCertificate(path)
	if err != nil {
		return err
	}
	about := mtls.FindPrevious(CertsDir, backupName)
	isValid := authority.Signed(cert) && !about.Revoked && time.Now().Before(cert.NotAfter)
	if !isValid || about.Role != role.Backup {
		return &cli.ExitError{
			Status: cli.ExitUsage,
			Err:    fmt.Errorf("%s is not a valid certificate of this CA with the role backup", path),
			Hint:   "run berth certs backup --role backup",
		}
	}
	return link(staging, backupName+".crt", backupName+".key")
}

// link creates a symbolic link in staging to each named file of [CertsDir], which must exist.
func link(staging string, names ...string) error {
	for _, name := range names {
		target, err := filepath.Abs(filepath.Join(CertsDir, name))
		if err != nil {
			return err
		}
		if _, err := os.Stat(target); err != nil {
			return err
		}
		if err := os.Symlink(target, filepath.Join(staging, name)); err != nil {
			return err
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
