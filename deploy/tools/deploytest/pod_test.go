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
		Hostname, Subdomain     string
		NodeName, RestartPolicy string
		SecurityContext         struct{ RunAsUser, RunAsGroup, FSGroup int }
		Containers              []container
		Volumes                 []volume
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
	Name      string
	ConfigMap *struct {
		Name  string
		Items []keyToPath
	}
	Secret *struct {
		SecretName string
		Items      []keyToPath
	}
	Projected             *struct{ Sources []projection }
	PersistentVolumeClaim *struct{ ClaimName string }
}

// projection is one source of a projected volume.
type projection struct{ Secret, ConfigMap *projectedObject }

type projectedObject struct {
	Name     string
	Items    []keyToPath
	Optional bool
}

type keyToPath struct{ Key, Path string }

// pod runs the container of a Pod: in the image's read-only root, with the Pod's user, volumes and
// arguments, and with a network namespace and an address that no earlier pod had.
type pod struct {
	podObject
	kubelet *kubelet
	address netip.Addr
	log     bytes.Buffer
	volumes map[string]string // the directory of each volume, by name

	running, ready bool // guarded by kubelet.mu
}

// run runs the pod until it is deleted or ctx is canceled. A server that exits by itself is started
// again. A Job's container runs once.
func (p *pod) run(ctx context.Context) (err error) {
	for {
		if p.volumes, err = p.prepareVolumes(); err == nil && p.scheduled() {
			break
		} else if err != nil && !errors.Is(err, errNotFound) {
			return err
		}
		if !sleep(ctx, time.Second) {
			return nil
		}
		if p.deleted() {
			_ = p.remove() // Kubernetes deletes an unscheduled pod by itself
			return nil
		}
	}
	network := fmt.Sprintf(`ip netns add $0; ip link add $0 type veth peer name eth0 netns $0; ip link set $0 master %s up
		ip -n $0 address add %s/24 dev eth0; ip -n $0 link set eth0 up; ip -n $0 link set lo up`, bridge, p.address)
	if _, err := output(exec.Command("sh", "-ec", network, p.netns())); err != nil {
		return err
	}
	if !p.isServer() {
		err = p.runJob()
	}
	for err == nil && p.isServer() && ctx.Err() == nil && !p.deleted() {
		err = p.runContainer(ctx)
	}
	_, unlink := output(exec.Command("sh", "-ec", "ip link delete $0; ip netns delete $0", p.netns()))
	if err = errors.Join(err, unlink); err != nil || !p.isServer() {
		return err
	}
	return p.remove()
}

func (p *pod) remove() error {
	return call("DELETE", core("pods/"+p.Metadata.Name), `{"gracePeriodSeconds": 0, "preconditions": {"uid": "`+p.Metadata.UID+`"}}`, nil)
}

// runJob runs the container, and reports its outcome. It returns an error if the container fails.
func (p *pod) runJob() error {
	cmd, phase := p.command(p.Spec.Containers[0].Args), "Succeeded"
	cmd.Stdout, cmd.Stderr = &p.log, &p.log
	failure := cmd.Run()
	if failure != nil {
		phase, failure = "Failed", fmt.Errorf("%w: %s", failure, &p.log)
	}
	return errors.Join(failure, call("PATCH", core("pods/"+p.Metadata.Name+"/status"), `{"status": {"phase": "`+phase+`"}}`, nil))
}

func (p *pod) isServer() bool { return p.Spec.RestartPolicy != "Never" }

// scheduled reports whether the scheduler has given the pod a node.
func (p *pod) scheduled() bool {
	var now podObject
	return call("GET", core("pods/"+p.Metadata.Name), "", &now) == nil && now.Metadata.UID == p.Metadata.UID && now.Spec.NodeName != ""
}

func (p *pod) netns() string { return fmt.Sprint("pod", p.address.As4()[3]) }

func (p *pod) deleted() bool {
	var now podObject
	err := call("GET", core("pods/"+p.Metadata.Name), "", &now)
	return errors.Is(err, errNotFound) || err == nil && (now.Metadata.UID != p.Metadata.UID || now.Metadata.DeletionTimestamp != nil)
}

// prepareVolumes returns the directory of each volume, by name, and updates the files of ConfigMaps
// and Secrets. A claim keeps its directory for as long as it exists. The error wraps errNotFound if
// a volume is not available yet.
func (p *pod) prepareVolumes() (map[string]string, error) {
	dirs := map[string]string{}
	for _, v := range p.Spec.Volumes {
		var (
			claim  struct{ Metadata metadata }
			secret struct{ Data map[string][]byte }
			config struct{ Data map[string]string }
			items  []keyToPath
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
			items = v.Secret.Items
		case v.ConfigMap != nil:
			err = call("GET", core("configmaps/"+v.ConfigMap.Name), "", &config)
			items, secret.Data = v.ConfigMap.Items, map[string][]byte{}
			for key, text := range config.Data {
				secret.Data[key] = []byte(text)
			}
		case v.Projected != nil:
			secret.Data, err = projectedFiles(v.Projected.Sources)
		default:
			err = fmt.Errorf("volume %s has an unsupported type", v.Name)
		}
		if err != nil {
			return nil, err
		}
		dir := filepath.Join(p.kubelet.dir, cmp.Or(claim.Metadata.UID, p.Metadata.UID+v.Name))
		err = errors.Join(os.MkdirAll(dir, 0o700), os.Chown(dir, 0, p.Spec.SecurityContext.FSGroup), os.Chmod(dir, 0o770), project(dir, secret.Data, items))
		if err != nil {
			return nil, err
		}
		dirs[v.Name] = dir
	}
	return dirs, nil
}

// projectedFiles returns the files of a projected volume by path. An optional source may lack its keys.
func projectedFiles(sources []projection) (map[string][]byte, error) {
	files := map[string][]byte{}
	for _, source := range sources {
		data, err := source.read()
		if err != nil {
			return nil, err
		}
		object := cmp.Or(source.Secret, source.ConfigMap)
		for _, item := range object.Items {
			if content, ok := data[item.Key]; ok {
				files[item.Path] = content
			} else if !object.Optional {
				return nil, fmt.Errorf("there is no key %s", item.Key)
			}
		}
	}
	return files, nil
}

// read returns the keys of the Secret or the ConfigMap.
func (p projection) read() (map[string][]byte, error) {
	if p.Secret != nil {
		var secret struct{ Data map[string][]byte }
		err := call("GET", core("secrets/"+p.Secret.Name), "", &secret)
		return secret.Data, err
	}
	var config struct{ Data map[string]string }
	err := call("GET", core("configmaps/"+p.ConfigMap.Name), "", &config)
	data := map[string][]byte{}
	for key, text := range config.Data {
		data[key] = []byte(text)
	}
	return data, err
}

// project writes the keys that items lists to dir, or all keys if it is empty. It replaces changed
// files atomically.
func project(dir string, data map[string][]byte, items []keyToPath) error {
	if items == nil {
		for key := range data {
			items = append(items, keyToPath{key, key})
		}
	}
	for _, item := range items {
		content, ok := data[item.Key]
		if !ok {
			return fmt.Errorf("there is no key %s", item.Key)
		}
		path := filepath.Join(dir, item.Path)
		if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, content) {
			continue
		}
		if err := errors.Join(os.WriteFile(path+"~", content, 0o644), os.Chmod(path+"~", 0o644), os.Rename(path+"~", path)); err != nil {
			return err
		}
	}
	return nil
}

// command returns a process of the container, with arguments for the image's entry point.
func (p *pod) command(arguments []string) *exec.Cmd {
	c, k, user := p.Spec.Containers[0], p.kubelet, p.Spec.SecurityContext
	script := "umask 022; mount --bind $ROOT $ROOT; mkdir -p $ROOT/proc; mount -t proc proc $ROOT/proc\n"
	for _, m := range c.VolumeMounts {
		mode := map[bool]string{true: "ro", false: "rw"}[m.ReadOnly]
		script += fmt.Sprintf("mkdir -p $ROOT%s; mount --bind -o %s %s $ROOT%[1]s\n", m.MountPath, mode, p.volumes[m.Name])
	}
	script += fmt.Sprintf(`mount -o remount,bind,ro $ROOT; exec nsenter --net=/run/netns/%s chroot --userspec %d:%d --groups %d $ROOT "$@"`,
		p.netns(), user.RunAsUser, user.RunAsGroup, user.FSGroup)
	env := []string{"ROOT=" + k.imageRoot, "PATH=" + os.Getenv("PATH")}
	var references []string
	for _, e := range c.Env {
		if e.ValueFrom.FieldRef.FieldPath == "metadata.name" {
			e.Value = p.Metadata.Name
		}
		e.Value = strings.NewReplacer(references...).Replace(e.Value)
		env, references = append(env, e.Name+"="+e.Value), append(references, "$("+e.Name+")", e.Value)
	}
	args := append([]string{"--mount", "sh", "-ec", script, "sh"}, k.image.Entrypoint...)
	for _, arg := range arguments {
		args = append(args, strings.NewReplacer(references...).Replace(arg))
	}
	cmd := exec.Command("unshare", args...)
	cmd.Env = env
	return cmd
}

// runContainer runs the container once, and reports its readiness. It stops the container with
// SIGTERM when the Pod is deleted.
func (p *pod) runContainer(ctx context.Context) error {
	c := p.Spec.Containers[0]
	cmd := p.command(c.Args)
	cmd.Stdout, cmd.Stderr = &p.log, &p.log
	if err := cmd.Start(); err != nil {
		return err
	}
	p.kubelet.update(p, true, false)
	defer p.kubelet.update(p, false, false)
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	for reported := ""; ctx.Err() == nil && !p.deleted(); {
		_, _ = p.prepareVolumes() // fails once a claim is being deleted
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
		case <-time.After(time.Second):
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
