// SPDX-License-Identifier: Apache-2.0

package test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
)

const domain = namespace + ".svc.cluster.local"

// cluster plays the parts of Kubernetes that the manifest relies on.
type cluster struct {
	manifest
	t           *testing.T
	image       *image
	net         *network
	claims      map[string]string // directories by the name of the claim
	stale       bool              // the name server keeps its answer, as a cache does
	tls         map[string]string // the content of tlsSecret
	authorities map[string]string // the content of tlsAuthorities

	mu    sync.Mutex // guards pods and ready against the Service for clients
	pods  []*container
	ready map[*container]bool
}

// newCluster reads the manifest with pairs of old and new text, and fills in the Secret. It starts no pod.
func newCluster(t *testing.T, edits ...string) *cluster {
	im := build(t)
	m, err := parseManifest(strings.NewReplacer(edits...).Replace(manifestText(t)))
	check(t, err)
	m.secret.StringData["cluster.key"], m.secret.StringData["tokens"] = newKey(t, im), strings.Repeat("5a", 32)
	m.secret.StringData["passwords"] = newPasswords(t, im)
	return &cluster{manifest: m, t: t, image: im, claims: map[string]string{}, ready: map[*container]bool{},
		pods: make([]*container, *m.set.Spec.Replicas),
		net:  newNetwork(t, "search "+domain+" svc.cluster.local cluster.local\noptions ndots:5\n")}
}

func newKey(t *testing.T, im *image) string {
	key, err := exec.Command(im.root+im.entrypoint[0], "config", "key", "-").Output()
	check(t, err)
	return strings.TrimSpace(string(key))
}

// The login of programs in other containers.
const appUser, appPassword = "app", "open sesame"

func newPasswords(t *testing.T, im *image) string {
	cmd := exec.Command(im.root+im.entrypoint[0], "config", "password", appUser)
	cmd.Stdin = strings.NewReader(appPassword)
	line, err := cmd.Output()
	check(t, err)
	return string(line)
}

// startAll starts the pods as the policy of the StatefulSet says, and waits until they are ready.
func (k *cluster) startAll() {
	k.t.Helper()
	for i := range k.pods {
		if k.start(i); k.set.Spec.PodManagementPolicy != apps.ParallelPodManagement {
			k.await(i)
		}
	}
	for i := range k.pods {
		k.await(i)
	}
}

// start starts a pod at a new address. The daemon runs before the name server knows that address.
func (k *cluster) start(i int) {
	k.t.Helper()
	c, rights := k.container(), k.set.Spec.Template.Spec.SecurityContext
	s := spec{Root: k.image.root, Hostname: k.podName(i), ReadOnly: *c.SecurityContext.ReadOnlyRootFilesystem,
		UID: int(*rights.RunAsUser), GID: int(*rights.RunAsGroup), Env: slices.Clone(k.image.env),
		Args: slices.Concat(k.image.entrypoint, k.image.cmd)}
	if s.UID != k.image.uid || c.Command != nil || c.Args != nil {
		k.t.Fatal("the manifest replaces the user or the command of the image")
	}
	group := 0
	if rights.FSGroup != nil {
		group = int(*rights.FSGroup)
		s.Groups = []int{group}
	}
	s.Env = append(s.Env, k.environment(i)...)
	for _, m := range c.VolumeMounts {
		s.Mounts = append(s.Mounts, mount{k.volume(m.Name, s.Hostname, group), m.MountPath, m.ReadOnly})
	}
	k.setPod(i, k.net.run(s), false)
}

// volume returns the directory of a volume. It belongs to root, and to the group of fsGroup.
func (k *cluster) volume(name, pod string, group int) string {
	for _, v := range k.set.Spec.Template.Spec.Volumes {
		switch {
		case v.Name == name && v.Secret != nil:
			dir := directory(k.t, 0, group, 0o777|fs.ModeSetgid|fs.ModeSticky)
			k.writeSecret(dir, v.Secret, group)
			return dir
		case v.Name == name && v.ConfigMap != nil:
			dir := directory(k.t, 0, group, 0o777|fs.ModeSetgid)
			k.writeVolume(dir, k.authorities, 0o644, group)
			return dir
		case v.Name == name && v.EmptyDir != nil:
			return directory(k.t, 0, group, 0o777|fs.ModeSetgid)
		}
	}
	claim := name + "-" + pod
	if k.claims[claim] == "" {
		k.claims[claim] = directory(k.t, 0, group, 0o775|fs.ModeSetgid)
		check(k.t, os.Mkdir(k.claims[claim]+"/lost+found", 0o700))
	}
	return k.claims[claim]
}

// writeSecret writes or updates the volume of a Secret.
func (k *cluster) writeSecret(dir string, source *core.SecretVolumeSource, group int) {
	data := k.secret.StringData
	if source.SecretName == tlsSecret {
		data = k.tls
	}
	k.writeVolume(dir, data, fs.FileMode(*source.DefaultMode)|0o440, group) // fsGroup adds the right to read
}

// writeVolume writes or updates a volume as the kubelet does: each key is a link into a directory behind another link.
func (k *cluster) writeVolume(dir string, data map[string]string, mode fs.FileMode, group int) {
	version := fmt.Sprint("..", time.Now().UnixNano())
	check(k.t, os.Mkdir(dir+"/"+version, 0o755))
	for key, value := range data {
		file := dir + "/" + version + "/" + key
		check(k.t, errors.Join(os.WriteFile(file, []byte(value), mode), os.Chown(file, 0, group), os.Chmod(file, mode)))
		if err := os.Symlink("..data/"+key, dir+"/"+key); !errors.Is(err, fs.ErrExist) {
			check(k.t, err)
		}
	}
	check(k.t, errors.Join(os.Symlink(version, dir+"/..next"), os.Rename(dir+"/..next", dir+"/..data")))
}

// updateSecrets writes the present Secrets to the volumes of the running pods.
func (k *cluster) updateSecrets() {
	template := &k.set.Spec.Template.Spec
	for _, v := range template.Volumes {
		if v.Secret == nil {
			continue
		}
		i := slices.IndexFunc(k.container().VolumeMounts, func(m core.VolumeMount) bool { return m.Name == v.Name })
		for _, pod := range k.pods {
			k.writeSecret(pod.spec.Mounts[i].Source, v.Secret, int(*template.SecurityContext.FSGroup))
		}
	}
}

// stop deletes a pod, and keeps its claims.
func (k *cluster) stop(i int, signal syscall.Signal) {
	k.t.Helper()
	pod := k.pods[i]
	k.setPod(i, nil, false)
	pod.stop(signal)
}

// wipe deletes the claims of a pod.
func (k *cluster) wipe(i int) {
	for _, v := range k.set.Spec.VolumeClaimTemplates {
		claim := v.Name + "-" + k.podName(i)
		check(k.t, os.RemoveAll(k.claims[claim]))
		delete(k.claims, claim)
	}
}

// setPod changes a pod, and the addresses of the headless Service.
func (k *cluster) setPod(i int, pod *container, ready bool) {
	k.mu.Lock()
	k.pods[i], k.ready[pod] = pod, ready
	k.mu.Unlock()
	k.publish()
}

// publish updates the names of the headless Service and of its pods.
func (k *cluster) publish() {
	if k.stale {
		return
	}
	service, addrs := k.peers.Name+"."+domain, k.endpoints(k.peers)
	k.net.publish(service, addrs)
	k.mu.Lock()
	defer k.mu.Unlock()
	for i, pod := range k.pods {
		var own []string
		if pod != nil && slices.Contains(addrs, pod.addr) {
			own = []string{pod.addr}
		}
		k.net.publish(k.podName(i)+"."+service, own)
	}
}

// endpoints returns the addresses of a Service.
func (k *cluster) endpoints(s *core.Service) (addrs []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, pod := range k.pods {
		if pod != nil && (k.ready[pod] || s.Spec.PublishNotReadyAddresses) {
			addrs = append(addrs, pod.addr)
		}
	}
	return addrs
}

// probe sends the request of a probe to a pod.
func (k *cluster) probe(i int, p *core.Probe) error {
	client := http.Client{Timeout: time.Duration(p.TimeoutSeconds) * time.Second,
		Transport: &http.Transport{DisableKeepAlives: true}}
	url := fmt.Sprintf("http://%s:%d%s", k.pods[i].addr, k.port(p.HTTPGet.Port).ContainerPort, p.HTTPGet.Path)
	answer, err := client.Get(url)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", k.podName(i), url, text)
	}
	return nil
}

// await returns as soon as the probes allow. It asks far more often than the kubelet.
func (k *cluster) await(i int) {
	k.t.Helper()
	c := k.container()
	for _, p := range []*core.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		until(k.t, func() error { return k.probe(i, p) })
	}
	k.setPod(i, k.pods[i], true)
}

// service opens the Service for clients, and returns its address. It passes each connection to a ready pod.
func (k *cluster) service() string {
	l, err := net.Listen("tcp", k.net.gateway+":0")
	check(k.t, err)
	k.t.Cleanup(func() { l.Close() })
	port := k.port(k.clients.Spec.Ports[0].TargetPort).ContainerPort
	forward := func(client net.Conn, n int) {
		defer client.Close()
		addrs := k.endpoints(k.clients)
		if len(addrs) == 0 {
			return
		}
		pod, err := net.DialTimeout("tcp", fmt.Sprint(addrs[n%len(addrs)], ":", port), time.Second)
		if err != nil {
			return
		}
		go func() {
			_, _ = io.Copy(pod, client) // an error ends the connection
			pod.Close()
		}()
		_, _ = io.Copy(client, pod)
	}
	go func() {
		for n := 0; ; n++ {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go forward(client, n)
		}
	}()
	return l.Addr().String()
}
