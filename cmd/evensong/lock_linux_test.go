// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
)

// jobLibrary has the shell functions of the forms. A loop ends when the test removes its directory.
const jobLibrary = `
await() { until [ -e "$1" ] || [ ! -e lib ]; do sleep .02; done; }
idle() { : >ready; await end; }
state() { case $(cat /proc/$(cat $1)/stat 2>/dev/null) in '' | *') Z '*) echo gone ;; *) echo alive ;; esac; }
child() { until pgrep -x -P $1 $2; do sleep .02; done; }
# waiting starts a job whose lock another job has, and sets keeper.
waiting() {
	evensong lock "$$" -- sh -c '. ./lib; idle' & await ready
	set -m; evensong lock "$$" -- echo a & set +m
	keeper=$(child $(child $! job-holder) job-keeper); echo $keeper >keeper; sleep .3
}
`

// A jobForm is a bash script that runs a job under the wrapper $W, and its output.
type jobForm struct {
	name, script, want string
	// unlike is the reason why flock gives another result. The script must then give its result with env instead of
	// flock, unless own is true.
	unlike string
	own    bool
}

const (
	flockKeepsSignals = "flock does not forward signals: it dies, and its command works on"
	flockEndsNothing  = "flock ends no process: it leaves the lock to those that inherit its file"
)

func jobForms() []jobForm {
	forms := []jobForm{
		{name: "status", script: `$W true; echo $?; $W sh -c 'exit 42'; echo $?`, want: "0\n42"},
		{name: "arguments", script: `$W printf '<%s>' '' 'a b' -- $'\xff\n'`, want: "<><a b><--><\xff\n>"},
		{name: "pipes", script: `echo a | $W tr a b | tr b c`, want: "c"},
		{name: "closed pipe", script: `$W yes | head -1; echo ${PIPESTATUS[0]}`, want: "y\n141"},
		{name: "redirections", script: `echo a >i; $W sh -c 'cat; echo b >&2' <i >o 2>e; cat e o`, want: "b\na"},
		{name: "unread input", script: `printf 'a\nb\n' | { $W sh -c 'read x'; cat; }`, want: "b"},
		{name: "descriptors", script: `$W sh -c 'echo a >&3; echo b >&4' 3>x 4>y; cat x y`, want: "a\nb"},
		{name: "process substitution", script: `$W cat <(echo a)`, want: "a"},
		{name: "environment", script: `umask 027; ulimit -Sn 99; A=b $W sh -c 'echo $A; umask; ulimit -n'`,
			want: "b\n0027\n99"},
		{name: "no first line", script: `echo 'echo $1' >s; chmod +x s; $W ./s a; PATH=.:$PATH $W s b`, want: "a\nb"},
		{name: "background", script: `$W sh -c 'await end; exit 3' & echo a; : >end; wait $!; echo $?`, want: "a\n3"},
		{name: "suicide", script: `$W sh -c 'kill -9 $$'; echo $?`, want: "137"},
		{name: "nohup", script: `set -m; nohup $W sh -c idle & await ready; kill -HUP -$!; sleep .3; : >end
			wait $!; echo $?`, want: "0"},
		{name: "ignored SIGINT", script: `trap '' INT; $W sh -c 'kill -INT $$; echo a'`, want: "a"},
		{name: "SIGSTOP", script: `$W sh -c 'idle; : >done' & await ready; kill -STOP $!; : >end; await done
			kill -CONT $!; wait $!; echo $?`, want: "0"},
		{name: "detached server", script: `$W sh -c 'setsid sh -c "echo \$\$ >pid; idle" & await ready'; state pid`,
			want: "alive"},

		{name: "no further descriptors", script: `[ "$($W ls /proc/self/fd)" = "$(ls /proc/self/fd)" ]; echo $?`,
			want: "0", unlike: "the command of flock inherits the locked file"},
		{name: "missing", script: `$W ./none; echo $?; $W ./lib; echo $?`, want: "127\n126",
			unlike: "flock has the statuses of sysexits.h"},
		{name: "reload under nohup", want: "a", unlike: flockKeepsSignals,
			script: `nohup $W env --default-signal sh -c '. ./lib; trap "echo a; exit" HUP; idle' & await ready
			while kill -HUP $!; do sleep .2; done`},
		{name: "ignored SIGTERM", script: `trap '' TERM; $W sh -c 'kill $$; echo a'; echo $?`, want: "143", own: true,
			unlike: "the Go runtime forgets that a signal was ignored, except SIGHUP, SIGINT and those that stop"},
		{name: "each signal once", want: "group\ngroup\nprocess", own: true, unlike: flockKeepsSignals,
			script: `set -m; $W sh -c '. ./lib; trap "cat kind; : >got" USR1
			until [ $(cut -d" " -f6 /proc/$PPID/stat) = $PPID ]; do sleep .02; done; idle' & set +m; await ready
			send() { echo $1 >kind; kill -USR1 $2; await got; sleep .3; rm got; }
			send group -$!; send group -$!; send process $!; : >end; wait`},
		{name: "leftovers", want: "gone\ngone", own: true, unlike: flockEndsNothing,
			script: `$W sh -c 'await end & echo $! >a; timeout 600 sh -c "echo \$\$ >b; idle" & await ready'
			state a; state b`},
		{name: "detached server and SIGTERM", want: "0\ngone", own: true, unlike: flockEndsNothing,
			script: `$W sh -c 'trap "exit 0" TERM; setsid sh -c "echo \$\$ >pid; idle" & wait' & await ready; kill $!
			wait $!; echo $?; state pid`},
		{name: "keeper killed", want: "137\ngone", own: true, unlike: "flock has no keeper",
			script: `$W sh -c 'setsid sh -c "echo \$\$ >pid; idle" & await ready; kill -9 $PPID; wait'
			echo $?; state pid`},
		{name: "killed by name and executable", want: "job-keeper", own: true, unlike: flockEndsNothing,
			// The script selects only among the ancestors of its own job. It stops them first, so that none can react.
			script: `$W sh -c 'echo $PPID >keeper; setsid sh -c "echo \$\$ >pid; idle" & wait' & await ready
			for ((p = $(<keeper); p != $$; p = $(cut -d" " -f4 /proc/$p/stat))); do
				names=$(cat /proc/$p/comm; readlink /proc/$p/exe; tr -d '\0' </proc/$p/cmdline)
				if [[ $names = *evensong* || /proc/$p/exe -ef /proc/$!/exe ]]; then found+=" $p"
				else cat /proc/$p/comm; fi
			done
			kill -STOP $found; kill -9 $found; until [ $(state pid) = gone ]; do sleep .02; done`},
		{name: "signals while waiting", want: "a\n0", own: true, unlike: "flock has no keeper",
			script: `. ./lib; waiting; kill -USR1 -$!; kill -STOP $keeper
			sleep 1 # a signal that is still on its way would rightly reach the command
			: >end; wait $!; echo $?`},
		{name: "keeper killed while waiting", want: "a\n0", own: true, unlike: "flock has no keeper",
			script: `. ./lib; waiting; kill -9 $keeper; until [ $(state keeper) = gone ]; do sleep .02; done
			: >end; wait $!; echo $?`},
		{name: "killed while waiting", want: "137", own: true, unlike: "flock has no keeper",
			script: `. ./lib; waiting; kill -9 $!; wait $!; echo $?
			until [ $(state keeper) = gone ]; do sleep .02; done`},
		{name: "interrupted while waiting", want: "1\ngone", own: true, unlike: "flock has no keeper",
			script: `. ./lib; waiting; kill $!; wait $!; echo $?; state keeper`},
		{name: "no room for a copy", script: `ulimit -f 1; $W echo a`, want: "a"},
		{name: "wait 0", want: "a\nb\n7\n7\n7", own: true, unlike: "flock -n ends with status 1",
			script: `try() { evensong $1 --wait $2 try -- "${@:3}"; }; try lock 0 echo a; try elect 1ns echo b
			try lock 0 evensong lock --wait 0 try -- true; echo $?
			try elect 0 evensong elect --wait 0 try -- true; echo $?
			try lock 0 evensong lock --wait 1ns try -- true; echo $?`},
	}
	for _, sig := range []syscall.Signal{
		syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGABRT, syscall.SIGUSR1, syscall.SIGUSR2,
		syscall.SIGALRM, syscall.SIGTERM, syscall.SIGKILL, 37,
	} {
		const start = `ulimit -c 0; set -m; $W sh -c '%s' & set +m; await ready; kill -%d %s$!; wait $!; echo $?`
		forms = append(forms, jobForm{
			name: fmt.Sprint(sig, " to the group"), want: fmt.Sprint(128 + int(sig)),
			script: fmt.Sprintf(start, ": >ready; exec sleep 60", sig, "-"),
		})
		if sig != syscall.SIGKILL {
			forms = append(forms, jobForm{
				name: fmt.Sprint(sig, " caught"), want: "9", unlike: flockKeepsSignals,
				script: fmt.Sprintf(start, fmt.Sprintf(`. ./lib; trap "exit 9" %d; idle`, sig), sig, ""),
			})
		}
	}
	return forms
}

// together runs subtests at the same time. Parallel tests would run only one for each processor, and these mostly wait.
func together[T any](t *testing.T, cases []T, name func(T) string, test func(*testing.T, T)) {
	var all sync.WaitGroup
	room := make(chan struct{}, 6)
	for _, c := range cases {
		all.Go(func() {
			room <- struct{}{}
			defer func() { <-room }()
			t.Run(name(c), func(t *testing.T) { test(t, c) })
		})
	}
	all.Wait()
}

// hastyDaemon is startDaemon with the default leases, for tests that wait for the end of one.
func hastyDaemon(t *testing.T) string {
	d := testdaemon.OnSockets(t).WithDefaultTimers().Start(daemon.Config{Voters: []string{"d"}})
	return d.ListenAddrs()[0].String()
}

// needJobShell skips the test unless bash, flock, setsid, timeout and the further programs exist.
func needJobShell(t *testing.T, further ...string) {
	t.Helper()
	needPrograms(t, append(further, "bash", "flock", "setsid", "timeout")...)
	if err := exec.Command("env", "--default-signal", "true").Run(); err != nil {
		t.Skip("It needs GNU's env --default-signal: ", err)
	}
}

// jobShell returns bash in a session and directory of its own, with the default action for all signals. $W is the
// wrapper: "evensong", "flock" or "env". The file lib has jobLibrary, whose functions are also programs.
func jobShell(t *testing.T, addr, wrapper string, args ...string) *exec.Cmd {
	dir := t.TempDir()
	files := map[string]os.FileMode{"lib": 0o644, "await": 0o755, "idle": 0o755, "state": 0o755}
	syscall.ForkLock.RLock() // a process that another test starts would keep these files open, and so busy
	for name, mode := range files {
		text := "#!/bin/sh" + jobLibrary
		if name != "lib" {
			text += name + ` "$@"`
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), mode); err != nil {
			t.Error(err)
		}
	}
	syscall.ForkLock.RUnlock()
	switch wrapper {
	case "evensong":
		wrapper = fmt.Sprintf("evensong lock l%d --", time.Now().UnixNano())
	case "flock":
		wrapper = "flock file"
	}
	c := exec.CommandContext(testwait.Context(t), "env", append([]string{"--default-signal", "bash"}, args...)...)
	c.Dir, c.SysProcAttr = dir, &syscall.SysProcAttr{Setsid: true}
	c.Env = append(os.Environ(), envServer+"="+addr, "W="+wrapper, "PATH="+dir+":"+os.Getenv("PATH"), "LC_ALL=C")
	return c
}

// A job gives the same status and output as under flock, or its form has the reason for the difference.
func TestLockBesideFlock(t *testing.T) {
	testlong.Test(t, "bash, flock and hundreds of processes")
	needJobShell(t, "pgrep")
	t.Parallel()
	addr := startDaemon(t)
	// A line about the start of the data must not become the output of a form.
	jobForm{script: "$W true"}.run(t, addr, "evensong")
	together(t, jobForms(), func(f jobForm) string { return f.name }, func(t *testing.T, f jobForm) {
		wrappers := []string{"evensong", "flock"}
		switch {
		case f.own:
			wrappers = wrappers[:1]
		case f.unlike != "":
			wrappers[1] = "env"
		}
		for _, wrapper := range wrappers {
			f.run(t, addr, wrapper)
		}
	})
}

func (f jobForm) run(t *testing.T, addr, wrapper string) {
	c := jobShell(t, addr, wrapper, "-c", "exec >out 2>errors\n"+f.script)
	err := c.Run()
	out, _ := os.ReadFile(filepath.Join(c.Dir, "out"))
	if err != nil || strings.TrimSpace(string(out)) != f.want {
		said, _ := os.ReadFile(filepath.Join(c.Dir, "errors"))
		t.Errorf("%s: %v, output %q, want %q\n%s", wrapper, err, out, f.want, said)
	}
}

// As process 1, this program leaves no dead process, and forwards signals. With the /proc of another namespace, it runs
// without helpers: the parent of the command is process 1.
func TestLockAsFirstProcess(t *testing.T) {
	testlong.Test(t, "bash and the right to make namespaces")
	needJobShell(t)
	t.Parallel()
	if err := exec.Command("unshare", "--pid", "--fork", "--mount-proc", "true").Run(); err != nil {
		t.Skip("no right to make a process namespace: ", err)
	}
	addr := startDaemon(t)
	jobForm{want: "143\n1", script: `unshare --pid --fork --kill-child --mount-proc $W sh -c '
		(sh -c "echo \$\$ >pid; : >ready" &); await ready; while [ -e /proc/$(cat pid) ]; do sleep .02; done
		kill 1; await end'; echo $?
		unshare --pid --fork --kill-child $W sh -c 'echo $PPID'`}.run(t, addr, "evensong")
}

// Signals and the end of the lock also reach processes that /proc hides. It hides those with an unreadable program.
func TestLockHiddenCommand(t *testing.T) {
	testlong.Test(t, "bash and the right to make namespaces")
	needJobShell(t, "mount", "setpriv")
	t.Parallel()
	if err := exec.Command("unshare", "--pid", "--fork", "--mount-proc", "true").Run(); err != nil {
		t.Skip("no right to make a process namespace: ", err)
	}
	addr := startDaemon(t)
	const start = `cp /bin/sh hidden; chmod 111 hidden; cat >script <<'END'
		hide() { $W ./hidden -c ". ./lib; echo \$\$ >pid; $1" & await ready; cat /proc/$(<pid)/stat; }
		gone() { while kill -0 $(<$1); do sleep .02; done; echo gone; }
		%s` + "\nEND\n" + `exec unshare --pid --fork --kill-child --mount sh -c '
		mount -t proc -o hidepid=%d,gid=1 proc /proc && exec setpriv --bounding-set -all --inh-caps -all bash script'`
	forms := []jobForm{
		{name: "SIGUSR1", script: `hide 'trap "exit 9" USR1; idle'; kill -USR1 $!; wait $!; echo $?`, want: "9"},
		{name: "SIGTERM", script: `hide 'trap "exit 9" TERM; idle'; kill $!; wait $!; echo $?`, want: "9"},
		{name: "SIGKILL", script: `hide 'idle & echo $! >child; wait'; await child; kill -9 $!; gone pid; gone child`,
			want: "gone\ngone"},
		{name: "leftover", script: `hide 'await end & echo $! >child; : >ready'; wait $!; gone child`, want: "gone"},
	}
	together(t, forms, func(f jobForm) string { return f.name }, func(t *testing.T, f jobForm) {
		for hidepid := 1; hidepid <= 2 && !t.Failed(); hidepid++ {
			jobForm{script: fmt.Sprintf(start, f.script, hidepid), want: f.want}.run(t, addr, "evensong")
		}
	})
}
