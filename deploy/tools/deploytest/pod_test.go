//go:build linux

package deploytest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

type metadata struct {
	Name, UID         string
	Labels            map[string]string
	DeletionTimestamp *time.Time
}

// podObject holds the fields of a Pod that the tests implement.
type podObject struct {
	Metadata metadata
	Spec     struct {
		Hostname, Subdomain string
		SecurityContext     struct{ RunAsUser, RunAsGroup, FSGroup int }
		Containers          []container
		Volumes             []volume
	}
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts []struct {
		Name, MountPath string
		ReadOnly        bool
	}
	LivenessProbe, ReadinessProbe probe
}

type probe struct {
	HTTPGet struct{ Path, Port, Scheme string }
}

type volume struct {
	Name                  string
	ConfigMap             *struct{ Name string }
	Secret                *struct{ SecretName string }
	PersistentVolumeClaim *struct{ ClaimName string }
}

// pod runs the container of a Pod: in the image's read-only root, with the Pod's user, volumes and
// arguments, and with a network namespace and an address that no earlier pod had.
type pod struct {
	podObject
	kubelet *kubelet
	address netip.Addr
	log     bytes.Buffer

	running, ready bool // guarded by kubelet.mu
}

// run runs the pod until it is deleted or ctx is canceled. A container that exits by itself is
// started again.
func (p *pod) run(ctx context.Context) error {
	volumes, err := p.prepareVolumes()
	for ; errors.Is(err, errNotFound); volumes, err = p.prepareVolumes() {
		if !sleep(ctx, time.Second) || p.deleted() {
			return nil // Kubernetes deletes an unscheduled pod by itself
		}
	}
	if err != nil {
		return err
	}
	self := core("pods/" + p.Metadata.Name)
	if err := call("POST", self+"/binding", `{"metadata": {"name": "`+p.Metadata.Name+`"}, "target": {"name": "node"}}`, nil); err != nil {
		return err
	}
	network := fmt.Sprintf(`ip netns add $0; ip link add $0 type veth peer name eth0 netns $0; ip link set $0 master %s up
		ip -n $0 address add %s/24 dev eth0; ip -n $0 link set eth0 up; ip -n $0 link set lo up`, bridge, p.address)
	if _, err := output(exec.Command("sh", "-ec", network, p.netns())); err != nil {
		return err
	}
	for ctx.Err() == nil && !p.deleted() {
		if err := p.runContainer(ctx, volumes); err != nil {
			return err
		}
	}
	if _, err := output(exec.Command("sh", "-ec", "ip link delete $0; ip netns delete $0", p.netns())); err != nil {
		return err
	}
	return call("DELETE", self, `{"gracePeriodSeconds": 0, "preconditions": {"uid": "`+p.Metadata.UID+`"}}`, nil)
}

func (p *pod) netns() string { return fmt.Sprint("pod", p.address.As4()[3]) }

func (p *pod) deleted() bool {
	var now podObject
	err := call("GET", core("pods/"+p.Metadata.Name), "", &now)
	return errors.Is(err, errNotFound) || err == nil && (now.Metadata.UID != p.Metadata.UID || now.Metadata.DeletionTimestamp != nil)
}

// prepareVolumes returns the directory of each volume, by name. A claim keeps its directory for as
// long as it exists. The error wraps errNotFound if a volume is not available yet.
func (p *pod) prepareVolumes() (map[string]string, error) {
	dirs := map[string]string{}
	for _, v := range p.Spec.Volumes {
		var (
			claim  struct{ Metadata metadata }
			secret struct{ Data map[string][]byte }
			config struct{ Data map[string]string }
			err    error
		)
		switch {
		case v.PersistentVolumeClaim != nil:
			err = call("GET", core("persistentvolumeclaims/"+v.PersistentVolumeClaim.ClaimName), "", &claim)
			if claim.Metadata.DeletionTimestamp != nil {
				err = errNotFound
			}
		case v.Secret != nil:
			err = call("GET", core("secrets/"+v.Secret.SecretName), "", &secret)
		case v.ConfigMap != nil:
			err = call("GET", core("configmaps/"+v.ConfigMap.Name), "", &config)
		default:
			err = fmt.Errorf("volume %s has an unsupported type", v.Name)
		}
		if err != nil {
			return nil, err
		}
		dir := filepath.Join(p.kubelet.dir, cmp.Or(claim.Metadata.UID, p.Metadata.UID+v.Name))
		errs := []error{os.MkdirAll(dir, 0o700), os.Chown(dir, 0, p.Spec.SecurityContext.FSGroup), os.Chmod(dir, 0o770)}
		for name, content := range secret.Data {
			errs = append(errs, os.WriteFile(filepath.Join(dir, name), content, 0o644), os.Chmod(filepath.Join(dir, name), 0o644))
		}
		for name, content := range config.Data {
			errs = append(errs, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644), os.Chmod(filepath.Join(dir, name), 0o644))
		}
		if err := errors.Join(errs...); err != nil {
			return nil, err
		}
		dirs[v.Name] = dir
	}
	return dirs, nil
}

// command returns the container's process.
func (p *pod) command(volumes map[string]string) *exec.Cmd {
	c, k, user := p.Spec.Containers[0], p.kubelet, p.Spec.SecurityContext
	script := "umask 022; mount --bind $ROOT $ROOT; mkdir -p $ROOT/proc; mount -t proc proc $ROOT/proc\n"
	for _, m := range c.VolumeMounts {
		mode := map[bool]string{true: "ro", false: "rw"}[m.ReadOnly]
		script += fmt.Sprintf("mkdir -p $ROOT%s; mount --bind -o %s %s $ROOT%[1]s\n", m.MountPath, mode, volumes[m.Name])
	}
	script += fmt.Sprintf(`mount -o remount,bind,ro $ROOT; exec nsenter --net=/run/netns/%s chroot --userspec %d:%d --groups %d $ROOT "$@"`,
		p.netns(), user.RunAsUser, user.RunAsGroup, user.FSGroup)
	env := []string{"ROOT=" + k.imageRoot, "PATH=" + os.Getenv("PATH")}
	var references []string
	for _, e := range c.Env {
		if e.ValueFrom.FieldRef.FieldPath == "metadata.name" {
			e.Value = p.Metadata.Name
		}
		env, references = append(env, e.Name+"="+e.Value), append(references, "$("+e.Name+")", e.Value)
	}
	args := append([]string{"--mount", "sh", "-ec", script, "sh"}, k.image.Entrypoint...)
	for _, arg := range c.Args {
		args = append(args, strings.NewReplacer(references...).Replace(arg))
	}
	cmd := exec.Command("unshare", args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = env, &p.log, &p.log
	return cmd
}

// runContainer runs the container once, and reports its readiness. It stops the container with
// SIGTERM when the Pod is deleted.
func (p *pod) runContainer(ctx context.Context, volumes map[string]string) error {
	cmd, c := p.command(volumes), p.Spec.Containers[0]
	if err := cmd.Start(); err != nil {
		return err
	}
	p.kubelet.update(p, true, false)
	defer p.kubelet.update(p, false, false)
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	for reported := ""; ctx.Err() == nil && !p.deleted(); {
		ready := p.passes(c.LivenessProbe) && p.passes(c.ReadinessProbe)
		p.kubelet.update(p, true, ready)
		if status := map[bool]string{true: "True", false: "False"}[ready]; status != reported && p.report(status) == nil {
			reported = status
		}
		select {
		case <-exited:
			p.kubelet.recordExit(p)
			sleep(ctx, 2*time.Second)
			return p.report("False")
		case <-time.After(500 * time.Millisecond):
		}
	}
	p.kubelet.update(p, false, false)
	_ = cmd.Process.Signal(syscall.SIGTERM)
	<-exited
	return nil
}

func (p *pod) report(ready string) error {
	return call("PATCH", core("pods/"+p.Metadata.Name+"/status"), fmt.Sprintf(
		`{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
		ready, time.Now().UTC().Format(time.RFC3339)), nil)
}

// Like a kubelet, the prober has no certificate and verifies none.
var prober = &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}

func (p *pod) passes(probe probe) bool {
	for _, port := range p.Spec.Containers[0].Ports {
		if get := probe.HTTPGet; port.Name == get.Port {
			resp, err := prober.Get(strings.ToLower(get.Scheme) + "://" + p.address.String() + ":" + strconv.Itoa(port.ContainerPort) + get.Path)
			return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
		}
	}
	return false
}
