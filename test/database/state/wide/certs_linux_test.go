package wide

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"testing"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file has the features for certificates: revocations, and `berth init`.

// operatorDir is the operator's copy of the CA. The server cannot see its list.
const operatorDir = "operator"

// revoker is a site whose cluster has stored a number of revocations.
type revoker struct {
	*site
	authority *mtls.Authority
}

func newRevoker(b *testing.B, revocations int) *revoker {
	r := &revoker{site: newSite(b)}
	r.Must(os.CopyFS(r.Path(operatorDir), os.DirFS(r.Path("certs"))))
	var err error
	r.authority, err = mtls.LoadAuthority(r.Path(operatorDir))
	r.Must(err)
	r.Must(errorOf(r.authority.StartCRL()))
	if revocations > 0 {
		r.Must(sendByGRPC(r.site, r.extendList(revocations)))
	}
	return r
}

// newSerial returns a serial number that is as long as those of `berth certs`.
func (r *revoker) newSerial() *big.Int {
	serial := new(big.Int).SetUint64(r.random.Uint64())
	return serial.Lsh(serial, 64).Add(serial, new(big.Int).SetUint64(r.random.Uint64()))
}

// extendList adds serial numbers to the operator's list, and returns the list in DER.
func (r *revoker) extendList(n int) []byte {
	serials := make([]*big.Int, n)
	for i := range serials {
		serials[i] = r.newSerial()
	}
	r.Must(errorOf(r.authority.Revoke(serials...)))
	list, _ := pem.Decode([]byte(r.Read(operatorDir + "/" + mtls.AuthorityCRL)))
	return list.Bytes
}

func sendByGRPC(s *site, list []byte) error {
	return errorOf(apiv1.NewClusterClient(s.conn).Revoke(s.ctx, &apiv1.RevokeRequest{List: list}))
}

func sendByHTTP(s *site, list []byte) error {
	body, err := json.Marshal(map[string][]byte{"list": list})
	s.Must(err)
	return errorOf(s.callAPI("POST", "/v1/cluster:revoke", string(body)))
}

// timeSend returns the server's cost of a list with one more certificate.
func (r *revoker) timeSend(send func(*site, []byte) error) time.Duration {
	list := r.extendList(1)
	return r.timeOf(r.counted(false), 1, func() { r.Must(send(r.site, list)) })
}

// timeVerifyAndCommit returns the cost of parsing and verifying such a list, and the server's cost of an empty commit.
func (r *revoker) timeVerifyAndCommit(via string) time.Duration {
	der := r.extendList(1)
	ca, err := mtls.ReadCertificate(r.TLS.CA)
	r.Must(err)
	verify := r.timeOf([]int{os.Getpid()}, 1, func() {
		list, err := x509.ParseRevocationList(der)
		r.Must(err)
		r.Must(list.CheckSignatureFrom(ca))
	})
	absent := target{Identity: placement.Identity{Kind: "invoice", Key: "absent"}}
	return verify + r.timeOf(r.counted(false), 1, func() { r.Must(commitNothing(interfaceNamed(via))(r.site, absent)) })
}

func (r *revoker) revokeArgs() []string {
	return []string{"certs", "revoke", "--dir", operatorDir, "--serial", r.newSerial().Text(16)}
}

func (r *revoker) timeRevokeInCluster() time.Duration {
	return r.timeOf(r.counted(false), 1, func() { r.run(r.command(r.revokeArgs()...), nil) })
}

func (r *revoker) timeRevokeInFile() time.Duration {
	return r.timeOf(nil, 1, func() { r.run(r.Berth("certs", append(r.revokeArgs(), "--context", "none")...), nil) })
}

// timeHandshakes returns the server's cost of a request on a new connection.
func (r *revoker) timeHandshakes() time.Duration {
	const connections = 40
	return r.timeOf(r.counted(false), connections, func() {
		for range connections {
			r.http.CloseIdleConnections()
			r.Must(errorOf(r.callAPI("GET", "/livez", "")))
		}
	})
}

// timeOperatorsCommand returns the cost of an empty list, for a command that has the operator's ca.crl beside its CA file.
func (r *revoker) timeOperatorsCommand() time.Duration {
	p := r.command("list")
	p.Cmd.Args = append(p.Cmd.Args, "--tls-ca", r.Path(operatorDir+"/ca.crt"))
	return r.timeOf(r.counted(false), 1, func() { r.run(p, nil) })
}

func revocationRows(b *testing.B) (rows []row) {
	none := lazily(func() *revoker { return newRevoker(b, 0) })
	for _, n := range []int{20, 20_000} {
		r := lazily(func() *revoker { return newRevoker(b, n) })
		add := func(feature, via string, cost measurement, floorName string, floor measurement) {
			rows = append(rows, row{feature: feature, via: via, input: countText(n, "revocations"), cost: cost, floorName: floorName, floor: floor})
		}
		addSend := func(via string, send func(*site, []byte) error) {
			add("Revoke", via, func() time.Duration { return r().timeSend(send) },
				"verify and an empty commit", func() time.Duration { return r().timeVerifyAndCommit(via) })
		}
		add("Handshake", viaHTTP, func() time.Duration { return r().timeHandshakes() },
			"no revocations", func() time.Duration { return none().timeHandshakes() })
		add("Handshake", viaCommand, func() time.Duration { return r().timeOperatorsCommand() },
			"no revocations", func() time.Duration { return none().timeOperatorsCommand() })
		addSend(viaGRPC, sendByGRPC)
		addSend(viaHTTP, sendByHTTP)
		add("Revoke", viaCommand, func() time.Duration { return r().timeRevokeInCluster() },
			"`--context none`", func() time.Duration { return r().timeRevokeInFile() })
	}
	return rows
}

// timeInit returns the cost of `berth init`, which contacts no host.
func (s *site) timeInit(hosts []string) time.Duration {
	return s.timeOf(nil, 1, func() { s.run(s.Berth("init", append([]string{"init"}, hosts...)...), nil) })
}

// timeIssue returns the cost of starting berth, and of issuing a certificate for each host and for the admin.
func (s *site) timeIssue(hosts []string) time.Duration {
	authority, _, err := mtls.OpenAuthority(s.Path("floor"))
	s.Must(err)
	start := s.timeOf(nil, 1, func() { s.run(s.Berth("version", "version"), nil) })
	return start + s.timeOf([]int{os.Getpid()}, 1, func() {
		for _, host := range hosts {
			s.Must(errorOf(authority.Issue(host, time.Hour, host)))
		}
		s.Must(errorOf(authority.Issue("admin", time.Hour)))
	})
}

func initRows(b *testing.B) (rows []row) {
	var hosts []string
	for i := range 7 {
		hosts = append(hosts, fmt.Sprintf("s%d.example", i+1))
	}
	s := lazily(func() *site {
		s := &site{Lab: proctest.New(b)}
		s.timeInit(hosts) // from now on, the hosts are known
		for i := range hosts {
			s.Must(os.Remove(s.Path(fmt.Sprintf("s%d.tar", i+1)))) // as an operator must, once the cluster has formed
		}
		return s
	})
	for _, n := range []int{1, len(hosts)} {
		rows = append(rows, row{
			feature: "Init for known hosts", via: viaCommand, input: fmt.Sprintf("%d of %d hosts", n, len(hosts)),
			cost:      func() time.Duration { return s().timeInit(hosts[:n]) },
			floorName: "`version` and issuing",
			floor:     func() time.Duration { return s().timeIssue(hosts[:n]) },
		})
	}
	return rows
}
