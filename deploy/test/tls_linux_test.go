// SPDX-License-Identifier: Apache-2.0

package test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"evensong/internal/testing/testcluster"
)

// keyWarning begins each warning about the file of the key.
const keyWarning = "tls.key: warning"

// fakeKubectl copies the files of a new Secret or ConfigMap to a directory with its name.
const fakeKubectl = `
kubectl() {
	case "$*" in
	"create secret generic "*) shift 3 ;;
	"create configmap "*) shift 2 ;;
	*) return 1 ;;
	esac
	object=$1
	shift
	mkdir -p "$object"
	for flag; do cp "${flag#--from-file=}" "$object"; done
}
`

// followTLSRecipe runs the manual's commands in dir, on a copy of deploy. It returns the manifest that they leave, and
// gives the cluster their Secret and ConfigMap.
func (k *cluster) followTLSRecipe(dir string) string {
	t := k.t
	_, recipe, _ := strings.Cut(read(t, "../../docs/containers.md"), "### Mutual TLS")
	_, recipe, _ = strings.Cut(recipe, "```sh\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	check(t, errors.Join(os.RemoveAll(dir+"/deploy"), os.CopyFS(dir+"/deploy", os.DirFS(".."))))
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", fakeKubectl+recipe)
	cmd.Dir = dir
	check(t, testcluster.Finish(cmd))
	content := func(object string) map[string]string {
		files, err := os.ReadDir(filepath.Join(dir, object))
		check(t, err)
		data := map[string]string{}
		for _, f := range files {
			data[f.Name()] = read(t, filepath.Join(dir, object, f.Name()))
		}
		return data
	}
	k.tls, k.authorities = content(tlsSecret), content(tlsAuthorities)
	return read(t, dir+"/deploy/kubernetes/evensong.yaml")
}

// apply replaces the StatefulSet. The running pods stay as they are.
func (k *cluster) apply(text string) {
	m, err := parseManifest(text + "---\n" + read(k.t, "../kubernetes/secret.yaml"))
	check(k.t, err)
	k.set = m.set
}

// roll replaces one pod after the other, as a rolling update does. After each one, the cluster must accept a write.
func (k *cluster) roll() {
	for i := len(k.pods) - 1; i >= 0; i-- {
		k.stop(i, syscall.SIGTERM)
		k.start(i)
		k.await(i)
		k.pods[i].shows("evensong kv put rolled/pod "+fmt.Sprint(i), 0)
	}
}

// awaitLog waits until the log of each pod has a text.
func (k *cluster) awaitLog(text string) {
	k.t.Helper()
	for _, pod := range k.pods {
		until(k.t, func() error {
			if !strings.Contains(pod.Output(), text) {
				return fmt.Errorf("the log of %s lacks %q", pod.spec.Hostname, text)
			}
			return nil
		})
	}
}

// wantOnlyTLS checks that the pods have mutual TLS with a protected key, and no UDP socket at the daemons' port.
func (k *cluster) wantOnlyTLS() {
	k.t.Helper()
	k.awaitLog("mutual TLS is enabled between daemons")
	for _, pod := range k.pods {
		if strings.Contains(pod.Output(), keyWarning) {
			k.t.Errorf("%s warns of its key", pod.spec.Hostname)
		}
		out, err := exec.Command("ip", "netns", "exec", pod.addr, "ss", "-Huan", "sport", "4803").CombinedOutput()
		if err != nil || len(out) > 0 {
			k.t.Errorf("the UDP sockets of %s: %v\n%s", pod.spec.Hostname, err, out)
		}
	}
}

// Pods start with mutual TLS. They take a renewed Secret without a restart, and find each other at new addresses.
func TestMutualTLS(t *testing.T) {
	t.Parallel()
	k, dir := newCluster(t), t.TempDir()
	k.apply(k.followTLSRecipe(dir))
	k.startAll()
	k.wantOnlyTLS()
	_, files := openMap(t, k.service())
	check(t, files.Put(t.Context(), "k", "v"))

	k.followTLSRecipe(dir)
	k.updateSecrets()
	k.awaitLog("the daemon uses the renewed files")
	k.roll()
	for _, pod := range k.pods {
		pod.shows("evensong kv get --space shop files/k", 0, "v")
	}
	k.pods[0].shows("evensong status --all", 0)
}

// Two rolling updates switch running pods from UDP to mutual TLS.
func TestSwitchToMutualTLS(t *testing.T) {
	t.Parallel()
	k := newCluster(t)
	k.startAll()
	k.pods[0].shows("evensong kv put limits/eu 100", 0)
	text := k.followTLSRecipe(t.TempDir())
	k.apply(strings.Replace(text, "value: tcp", "value: both", 1))
	k.roll()
	k.apply(text)
	k.roll()
	k.wantOnlyTLS()
	k.pods[0].shows("evensong kv get limits/eu", 0, "100")
}

// With the default mode of a Secret, all users could read the key. The daemons warn of that.
func TestExposedPeerKey(t *testing.T) {
	t.Parallel()
	k := newCluster(t)
	text := k.followTLSRecipe(t.TempDir())
	k.apply(strings.Replace(text, tlsSecret+", defaultMode: 288", tlsSecret+", defaultMode: 420", 1))
	k.startAll()
	k.awaitLog(keyWarning)
}
