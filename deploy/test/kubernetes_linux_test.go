// SPDX-License-Identifier: Apache-2.0

package test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"evensong/client"
	"evensong/replicated"
)

// number returns the value of an environment variable, or else a usual one.
func number(t *testing.T, name, usual string) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), usual))
	check(t, err)
	return n
}

var asApp = replicated.WithClient(client.WithAuth(client.AuthPassword(appUser, appPassword)))

// wantPasswordForData checks that a program outside the daemons' containers needs the password only for data.
func wantPasswordForData(t *testing.T, im *image, addr string) {
	t.Helper()
	run := func(args ...string) (string, error) {
		out, err := exec.Command(im.root+im.entrypoint[0], append(args, "-s", addr)...).CombinedOutput()
		return string(out), err
	}
	if out, err := run("kv", "get", "limits/eu"); err == nil || !strings.Contains(out, "password") {
		t.Errorf("data without a password: %v: %s", err, out)
	}
	if out, err := run("kv", "get", "limits/eu", "-n", appUser, "-p", appPassword); err != nil || out != "100\n" {
		t.Errorf("data with the password: %v: %s", err, out)
	}
	if out, err := run("pub", "chat", "hello"); err != nil {
		t.Errorf("a group without a password: %v: %s", err, out)
	}
}

// openMap opens the map of the tests at an address.
func openMap(t *testing.T, addr string) (*replicated.Space, *replicated.Map[string]) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	s, err := replicated.Open(ctx, addr, "shop", asApp)
	check(t, err)
	t.Cleanup(func() { s.Close() })
	m, err := replicated.OpenMap[string](ctx, s, "files")
	check(t, err)
	return s, m
}

// Each pod in turn gets an empty volume and a new address, as soon as the probe of the previous one allows. Meanwhile,
// a program writes through the Service.
func TestEmptyVolumes(t *testing.T) {
	t.Parallel()
	megabytes, rounds := number(t, "EVENSONG_PODS_MB", "20"), number(t, "EVENSONG_PODS_ROUNDS", "2")
	k := newCluster(t)
	k.startAll()
	service := k.service()
	value := func(i int) string { return strings.Repeat(fmt.Sprintf("%09d ", i), 10_000) }
	s, files := openMap(t, service)
	for i := range 10 * megabytes {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		check(t, files.Put(ctx, fmt.Sprint(i), value(i)))
		cancel()
	}
	s.Close()

	s, err := replicated.Open(t.Context(), service, "shop", asApp)
	check(t, err)
	defer s.Close()
	var added int64
	writing, stop := context.WithCancel(t.Context())
	written := make(chan error, 1)
	go func() {
		var err error
		for ; err == nil && writing.Err() == nil; time.Sleep(10 * time.Millisecond) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			var n int64
			n, err = s.Counter("orders").Add(ctx, 1)
			cancel()
			if added++; err == nil && n != added {
				err = fmt.Errorf("the counter is %d after %d additions", n, added)
			}
		}
		written <- err
	}()
	var longest time.Duration
	for round := range rounds {
		for i := len(k.pods) - 1; i >= 0; i-- {
			k.stop(i, []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[round%2])
			k.wipe(i)
			began := time.Now()
			k.start(i)
			k.await(i)
			longest = max(longest, time.Since(began))
		}
	}
	stop()
	check(t, <-written)

	for i, pod := range k.pods {
		s, files := openMap(t, pod.addr)
		all, err := files.PeekAll()
		check(t, err)
		for n := range 10 * megabytes {
			if all[fmt.Sprint(n)] != value(n) {
				t.Fatalf("%s has lost entry %d; it has %d entries", k.podName(i), n, len(all))
			}
		}
		if n, err := s.Counter("orders").Get(t.Context()); n != added || err != nil {
			t.Errorf("%s has %d of %d additions: %v", k.podName(i), n, added, err)
		}
		s.Close()
	}
	k.pods[0].shows("evensong doctor", 0)
	t.Logf("%d MB, %d restarts, %d additions meanwhile; the slowest pod was ready after %v",
		megabytes, rounds*len(k.pods), added, longest.Round(time.Millisecond))
}

// All pods restart at once. For a while, the name server answers with their old addresses. One pod has lost its volume.
func TestAllPodsAtOnce(t *testing.T) {
	t.Parallel()
	k := newCluster(t)
	k.startAll()
	k.pods[0].shows("evensong kv put limits/eu 100", 0)
	k.pods[0].shows("evensong data voters", 0, "!no")
	wantNoEtcd(t, k.pods[0])
	wantPasswordForData(t, k.image, k.pods[1].addr)
	k.stale = true
	for i := range k.pods {
		k.stop(i, syscall.SIGKILL)
	}
	k.wipe(0)
	for i := range k.pods {
		k.start(i)
	}
	for end := time.Now().Add(7 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if k.probe(0, k.container().ReadinessProbe) == nil { // a first start would take 5 s
			t.Fatal("the pod with the empty volume is ready, although it has met no other pod")
		}
	}
	check(t, k.probe(0, k.container().LivenessProbe))
	k.stale = false
	k.publish()
	for i, pod := range k.pods {
		k.await(i)
		pod.shows("evensong kv get limits/eu", 0, "100")
	}
}

// An installation without a cluster name gets one: first by a rolling update, and then as the manual says.
func TestNameForRunningPods(t *testing.T) {
	t.Parallel()
	k := newCluster(t, "- {name: EVENSONG_CLUSTER,", "#")
	k.startAll()
	k.pods[0].shows("evensong kv put limits/eu 100", 0)
	named, err := parseManifest(manifestText(t))
	check(t, err)
	k.set = named.set
	k.stop(2, syscall.SIGTERM)
	k.start(2)
	for end := time.Now().Add(7 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if k.probe(2, k.container().ReadinessProbe) == nil {
			t.Fatal("the renamed pod is ready, so the update would stop a second one")
		}
	}
	k.pods[0].shows("evensong kv put limits/eu 200", 0)
	for i := range k.pods {
		k.stop(i, syscall.SIGTERM)
	}
	k.startAll()
	for _, pod := range k.pods {
		pod.shows("evensong kv get limits/eu", 0, "200")
	}
}

// One rolling update takes pods from a list of voters to the template, and another one takes them back.
func TestSwitchToTemplate(t *testing.T) {
	t.Parallel()
	k := newCluster(t, "EVENSONG_JOIN", "EVENSONG_PEER", "EVENSONG_FIRST_VOTERS", "EVENSONG_DATA_VOTERS",
		"- {name: EVENSONG_ADVERTISE,", "#")
	listed := k.set
	k.startAll()
	k.pods[0].shows("evensong kv put limits/eu 100", 0)
	k.apply(read(t, "../kubernetes/evensong.yaml"))
	k.roll()
	k.pods[0].shows("evensong data voters -o json", 0, "evensong-2.evensong-peers.shop.svc:4803")
	k.set = listed
	k.roll()
	k.pods[0].shows("evensong kv get limits/eu", 0, "100")
}

// An operator uses "kubectl exec -t" in a StatefulSet with a long name and a fourth pod, which is no voter.
func TestCommandsInPod(t *testing.T) {
	t.Parallel()
	const name = "production-evensong"
	k := newCluster(t, "evensong\nspec:\n  replicas: 3", name+"\nspec:\n  replicas: 4",
		"evensong-0,evensong-1,evensong-2", fmt.Sprintf("%s-0,%[1]s-1,%[1]s-2", name))
	k.startAll()
	pod, last := k.pods[0], name+"-3"
	pod.shows("evensong members", 0, "produc~zdbcfr~ong-0 1 ", "!"+name) // a pipe gets the short names
	pod.terminal = true
	pod.shows("evensong status -v", 0, "daemon "+name+"-0,", last+" ready", "accepts updates", "!~", "!differ")
	pod.shows("evensong status --admin "+last, 0, "daemon "+last+",")
	pod.shows("evensong members", 0, name+"-0 1 "+pod.addr+":4803", last+" - "+k.pods[3].addr+":4803")
	pod.shows("evensong members -o json", 0, `"name": "produc~zdbcfr~ong-0", "long_name": "`+name+`-0"`)
	pod.shows("evensong doctor", 0, name+"-0 "+last, last+" "+name+"-1", "!~")
	pod.shows("evensong events", 0, last, "!~")
	pod.shows("evensong data voters add "+last, 0)
	pod.shows("evensong data voters", 0, last+" yes")

	k.stop(3, syscall.SIGKILL)
	pod.shows("evensong status --all", 1, "did not answer: "+last, "!~")
	pod.shows("evensong members", 0, last+" - - - missing")
	pod.shows("evensong doctor", 1, last)
	pod.shows("evensong data voters remove "+last, 0)
	pod.shows("evensong status --all", 0)
	k.start(3)
	k.await(3)
	pod.shows("evensong status --all", 0, last+" ready")
	if out, code := pod.exec("evensong drain --admin " + last); code != 0 || !strings.Contains(out, "drained and stopped") {
		t.Errorf("drain of a daemon that no file lists: status %d\n%s", code, out)
	}

	k.stop(2, syscall.SIGKILL)
	k.stop(1, syscall.SIGKILL)
	pod.shows("evensong kv put limits/eu 1 --timeout 1s", 5, name+"-1", name+"-2", "!~")
	pod.shows("evensong doctor", 1, "updates are waiting")
	pod.shows("evensong data recover --from "+name+"-0 --yes", 0, "recovered")
}

// The Secret has not been filled in. The daemon stops, and names the file.
func TestEmptySecret(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"cluster.key", "tokens"} {
		k := newCluster(t)
		k.secret.StringData[key] = ""
		k.start(0)
		pod := k.pods[0]
		select {
		case <-pod.Ended:
		case <-time.After(patience):
			t.Fatalf("the daemon runs without %s", key)
		}
		log := read(t, pod.Log)
		if pod.Cmd.ProcessState.ExitCode() != 3 || !strings.Contains(log, "/"+key) {
			t.Errorf("without %s: %v\n%s", key, pod.Cmd.ProcessState, log)
		}
	}
}
