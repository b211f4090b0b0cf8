package admincmd

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement/certid"
)

// unsentError is why no cluster has stored a list, although none has rejected it.
type unsentError struct {
	error
	// isFailure is set if there is a cluster that should have stored the list.
	isFailure bool
}

// exitError reports a failure, after the list was written to path.
func (e *unsentError) exitError(path string) error {
	status := cli.ExitOther
	if call, ok := errors.AsType[*lookupclient.Error](e.error); ok {
		status = cli.ExitStatus(call.Reason)
	}
	return &cli.ExitError{
		Status: status,
		Err:    fmt.Errorf("the revocations are in %s, but the cluster may still accept the certificates: %w", path, e.error),
		Hint:   "run the command again once it can reach the cluster as an admin, or copy that file to every server, beside ca.crt",
	}
}

// revokeInCluster sends a new list to the cluster, and then writes it. After an [*unsentError], the caller should
// write a list itself. After any other error, nothing was revoked.
func (r *revokeCmd) revokeInCluster(ctx context.Context, authority *mtls.Authority, serials []*big.Int) (*x509.RevocationList, error) {
	servers, files := r.Endpoints()
	switch {
	case len(servers) == 0 || files.CA == "":
		return nil, &unsentError{error: errors.New("no context or --server names a cluster with TLS")}
	case !authority.IsIn(files.CA):
		return nil, &unsentError{error: fmt.Errorf("the cluster's CA file %s lacks the CA in %s", files.CA, r.dir)}
	}
	var list *x509.RevocationList
	isConnected := false
	err := r.WithClient(func(c *lookupclient.Client) error {
		isConnected = true
		known, err := r.send(ctx, c, nil)
		if err != nil {
			return err
		}
		sendList := func(der []byte) error {
			_, err := r.send(ctx, c, der)
			return err
		}
		list, err = authority.RevokeIn(known, sendList, serials...)
		return err
	})
	if !isConnected {
		return nil, &unsentError{error: err, isFailure: true}
	}
	if err == nil {
		r.adviseIfOwn(authority, files.Cert, serials)
	}
	return list, err
}

// adviseIfOwn tells an admin who has revoked their own certificate how to get access again. That needs only the
// CA's key, which they have, so no revocation locks them out.
func (r *revokeCmd) adviseIfOwn(authority *mtls.Authority, path string, serials []*big.Int) {
	own, err := mtls.ReadCertificate(path)
	if err != nil || !authority.Signed(own) {
		return
	}
	isOwn := func(serial *big.Int) bool { return serial.Cmp(own.SerialNumber) == 0 }
	if !slices.ContainsFunc(serials, isOwn) {
		return
	}
	reissue := fmt.Sprintf("berth certs %s --role admin --dir %s", safetext.Shell(own.Subject.CommonName), safetext.Shell(r.dir))
	r.Advise(fmt.Sprintf("%s, which this command has used, is revoked too; for a new one, run: %s", path, reissue))
}

// send sends a list, which may be nil, and returns the cluster's revocations.
func (r *revokeCmd) send(ctx context.Context, c *lookupclient.Client, list []byte) (mtls.Revocations, error) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	resp, err := apiv1.NewClusterClient(c.Conn()).Revoke(ctx, &apiv1.RevokeRequest{List: list})
	if err != nil {
		return mtls.Revocations{}, markUnsent(err)
	}
	return revocationsOf(resp.GetRevocations()), nil
}

// markUnsent turns the error of the call Revoke into an [*unsentError], unless the cluster has rejected the list.
func markUnsent(err error) error {
	if call, ok := errors.AsType[*lookupclient.Error](err); ok {
		switch call.Reason {
		case apiv1.ReasonInvalidArgument:
			return err
		case apiv1.ReasonUnsupportedVersion:
			return &unsentError{error: fmt.Errorf("the cluster is below feature level %d", fsm.RevocationLevel)}
		}
	}
	return &unsentError{error: err, isFailure: true}
}

func revocationsOf(m *apiv1.Revocations) mtls.Revocations {
	return mtls.Revocations{Lists: m.GetLists(), Certificates: certid.Convert[certid.ID](m.GetCertificates())}
}

// revocationDelay is how long a revocation takes to reach all servers.
const revocationDelay = 2 * time.Second

// warnOfLostRevocations adds a warning to a status if the list beside the command's CA file has revocations
// that the cluster lacks, as after the restore of an older backup.
func warnOfLostRevocations(ctx context.Context, a *cli.App, c *lookupclient.Client, status *apiv1.StatusResponse) {
	_, files := a.Endpoints()
	keys, err := mtls.Open(files)
	hasRevocations := err == nil && keys != nil && keys.RevokedCount() > 0
	if !hasRevocations || status.FeatureLevel < fsm.RevocationLevel {
		return
	}
	countMissing := func() int {
		ctx, cancel := context.WithTimeout(ctx, pollTimeout)
		defer cancel()
		resp, err := apiv1.NewClusterClient(c.Conn()).Discover(ctx, &apiv1.DiscoverRequest{RevocationsDigest: new("")})
		if err != nil || resp.Revocations.GetOmitted() > 0 {
			return 0
		}
		return keys.CountMissingFrom(revocationsOf(resp.Revocations))
	}
	if countMissing() == 0 {
		return
	}
	// The server may be about to apply them, so count again after that delay.
	if !ctxtime.Wait(ctx, revocationDelay) {
		return
	}
	missing := countMissing()
	if missing == 0 {
		return
	}
	message := fmt.Sprintf("the cluster accepts %s that %s revokes; run berth certs revoke --refresh, or copy that file to a server",
		english.Plural(missing, "certificate", ""), keys.CRLPath())
	status.Warnings = append(status.Warnings, &apiv1.Warning{Code: apiv1.Warning_SETTINGS_DIFFER, Message: message})
}

// removedCertificateText says what the removal of a server has done to its certificate. It is empty without TLS.
func removedCertificateText(resp *apiv1.RemoveServerResponse, usesTLS bool) string {
	_, serial := certid.ID(resp.Certificate).Split()
	switch {
	case resp.CertificateRevoked:
		return "its certificate " + serial + " is revoked, so a server on that machine needs a new one"
	case resp.Certificate != "":
		return "its certificate " + serial + " stays valid, because another server may use it; see berth certs revoke --help"
	case usesTLS:
		return "its certificate stays valid, because the cluster has no record of it; see berth certs revoke --help"
	}
	return ""
}
