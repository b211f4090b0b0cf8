//go:build linux

package deploytest

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// These tests deploy the wallet example as docs/deploy.md describes.

const walletSecret = "deploytest"

func walletFile(name string) string { return filepath.Join(repository, "examples/wallet", name) }

func walletBinary() string { return filepath.Join(scratch, "wallet") }

// buildWallet may download modules, so it runs before the tests lose the network.
func buildWallet() error {
	build := exec.Command("go", "-C", walletFile("."), "build", "-trimpath", "-ldflags=-s -w", "-o", walletBinary(), ".")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-buildvcs=false")
	_, err := output(build)
	return err
}

func walletPassword(user string) string {
	mac := hmac.New(sha256.New, []byte(walletSecret))
	mac.Write([]byte(user))
	return hex.EncodeToString(mac.Sum(nil))
}

// postgresScript starts a server that trusts every caller. It ends with the test's namespaces.
func postgresScript(host string) string {
	return fmt.Sprintf(`cd /; data=$(mktemp -d /run/postgres-XXXXXX); chown postgres "$data"
		as() { program=$1; shift; setpriv --reuid postgres --regid postgres --clear-groups "$(ls /usr/lib/postgresql/*/bin/$program | tail -n 1)" "$@"; }
		as initdb -D "$data" -U wallet --auth=trust --no-sync --no-locale --encoding=UTF8
		echo 'host all all all trust' >>"$data/pg_hba.conf"
		as pg_ctl start -D "$data" -l "$data/log" -t 300 -o "-h %s -p 5432 -k $data -c fsync=off"
`, host)
}

// walletVariables sets the shell variables that the manual's commands use.
func walletVariables(databaseHost string) string {
	return fmt.Sprintf("DATABASE_URL=postgres://wallet@%s:5432/postgres WALLET_SECRET=%s\n", databaseHost, walletSecret)
}

func TestInstall_Wallet(t *testing.T) {
	m := installPackage(t)
	m.upload(walletBinary(), "/tmp")
	m.upload(walletFile("deploy/wallet.service"), "/tmp")
	m.run(postgresScript("127.0.0.1"))
	m.configureTLS()
	m.run(manual(t, "deploy.md", "A Go service under systemd")[0])
	m.run(installCertificate + "install -m 644 certs/ca.crl /etc/berth/; systemctl enable --now berth")
	// The machine reads units only from /run/units.
	install := strings.Replace(manual(t, "deploy.md", "A Go service under systemd")[1], "/etc/systemd/system/", "/run/units/", 1)
	m.run("cp /tmp/wallet /tmp/wallet.service .\n" + walletVariables("127.0.0.1") + install)

	curl := "curl --silent --show-error --fail -u ann:" + walletPassword("ann")
	m.await("curl --silent --fail localhost:8082/readyz")
	m.run(curl + ` -H 'Idempotency-Key: 1' -d '{"to": "bob", "amount": 30}' localhost:8080/wallets/ann/payments`)

	t.Log("the reaper reports a crash, and systemd restarts the service")
	m.run("systemctl kill --signal KILL wallet")
	m.awaitLog(reaped)
	m.await(curl + ` localhost:8080/wallets/ann/balance | grep '"balance":-30'`)

	t.Log("the manual's commands restart the instance in place")
	m.run(manual(t, "deploy.md", "Roll out a new version")[0])
	wantText(t, m.run(curl+" localhost:8080/wallets/ann/balance"), `"balance":-30`)

	m.run("systemctl stop wallet")
	if result := m.property("wallet", "Result"); result != "success" {
		t.Errorf("the stop has the result %s, want success", result)
	}
}

func TestKubelet_Wallet(t *testing.T) {
	s := startShop(t)
	must(t, exec.Command("sh", "-ec", postgresScript(gateway.String())))
	commands := manual(t, "deploy.md", "A Go service in Kubernetes")[0]
	commands = strings.ReplaceAll(commands, "kubernetes.yaml", walletFile("deploy/kubernetes.yaml"))
	must(t, s.shell(walletVariables(gateway.String())+commands))
	s.awaitRollout("wallet")

	address := must(t, kubectl("get service wallet -o jsonpath={.spec.clusterIP}"))
	eventually(t, func() error {
		if result := pay(address, 0); result != served {
			return errors.New(result)
		}
		return nil
	})
	s.results = &journal{}
	var payer sync.WaitGroup
	t.Cleanup(payer.Wait)
	payer.Go(func() {
		for i := 0; sleep(t.Context(), time.Second); i++ {
			s.results.add(pay(address, i%oldKeys))
		}
	})

	s.step("the wallets roll", func() {
		must(t, kubectl("rollout restart deployment/wallet"))
		s.awaitRollout("wallet")
	}, "reaper 0", "reaper 0", "reaper 0", "wallet 0", "wallet 0", "wallet 0")

	t.Log("messages have delivered payments")
	eventually(t, func() error {
		if body, err := callWallet(address, "GET", "shop", "balance", ""); err != nil || strings.Contains(body, `"balance":0`) {
			return fmt.Errorf("got %q, %v; want a balance", body, err)
		}
		return nil
	})
}

// pay makes a payment on a new connection, and returns served or what went wrong.
func pay(address string, user int) string {
	if _, err := callWallet(address, "POST", fmt.Sprint("user", user), "payments", `{"to": "shop", "amount": 1}`); err != nil {
		return err.Error()
	}
	return served
}

func callWallet(address, method, user, resource, body string) (string, error) {
	req, err := http.NewRequest(method, fmt.Sprintf("http://%s/wallets/%s/%s", address, user, resource), strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.SetBasicAuth(user, walletPassword(user))
	req.Header.Set("Idempotency-Key", rand.Text())
	client := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", user, resp.Status, text)
	}
	return string(text), err
}
