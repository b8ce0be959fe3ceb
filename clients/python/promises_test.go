// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/proto/datajson"
	"evensong/internal/shared/dataclient"
	"evensong/internal/testing/interop"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// TestPromises checks each row of testdata/promises.txt with the Go client and with both interfaces of Python.
func TestPromises(t *testing.T) {
	interpreter(t) // it may skip this test, but not from inside a subtest
	table := testtext.ReadFile(t, "testdata/promises.txt")
	socket := filepath.Join(testcluster.ShortDir(t), "s")
	at := addresses{readOnly: "unix:" + socket}
	at.full = testdaemon.Listening(t, daemon.Config{
		Name: "a", Voters: []string{"a"}, Unix: []string{socket},
		AccessRules: "allow read from=unix\nallow read,change from=127.0.0.1/32",
	})
	var clients sync.WaitGroup // they mostly wait, so they do not use t.Parallel
	for _, name := range []string{"Go", "Space", "AsyncSpace"} {
		clients.Go(func() {
			t.Run(name, func(t *testing.T) {
				testlong.Case(t, name != "Go", "many calls from Python")
				checkPromises(t, name, at, string(table))
			})
		})
	}
	clients.Wait()
}

// addresses are those of one daemon.
type addresses struct{ full, readOnly string }

// A callerID names a caller of a row.
type callerID struct{ space, name string }

// A driver passes a command to a caller, whose replies go to a mailbox.
type driver func(id callerID, command []string)

// mailboxes have the replies of all callers.
type mailboxes struct{ all sync.Map }

func (m *mailboxes) of(id callerID) chan string {
	box, _ := m.all.LoadOrStore(id, make(chan string, 16))
	return box.(chan string)
}

func checkPromises(t *testing.T, name string, at addresses, table string) {
	conn, err := client.Dial(t.Context(), "evensong://"+at.full)
	if err != nil {
		t.Fatal(err)
	}
	operator := dataclient.NewSession(conn)
	defer operator.Close()
	replies := new(mailboxes)
	var send driver
	if name == "Go" {
		send = driveGo(t, at, replies)
	} else {
		send = drivePython(t, name, at, replies)
	}
	for i, text := range strings.Split(table, "\n= ")[1:] {
		promise, steps, _ := strings.Cut(text, "\n")
		t.Run(promise, func(t *testing.T) {
			r := row{t: t, space: fmt.Sprint(name, i), send: send, replies: replies, operator: operator}
			for step := range strings.FieldsFuncSeq(steps, func(c rune) bool { return c == ';' || c == '\n' }) {
				r.step(strings.Fields(step))
			}
		})
	}
}

// drivePython starts testdata/caller.py.
func drivePython(t *testing.T, class string, at addresses, replies *mailboxes) driver {
	cmd := python(t, "testdata/caller.py", class, at.full, at.readOnly)
	cmd.Env, cmd.Stderr = append(os.Environ(), "PYTHONPATH=."), os.Stderr
	in, out := interop.Start(t, cmd)
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test has killed it
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			words := strings.SplitN(lines.Text(), " ", 3)
			replies.of(callerID{words[0], words[1]}) <- words[2]
		}
	}()
	return func(id callerID, command []string) { fmt.Fprintln(in, id.space, id.name, strings.Join(command, " ")) }
}

// A row runs the steps of one promise.
type row struct {
	t        *testing.T
	space    string
	send     driver
	replies  *mailboxes
	operator *dataclient.Session
	token    uint64 // the last one that a holder has reported
}

func (r *row) step(words []string) {
	id, command := callerID{r.space, words[0]}, words[1:]
	arrow, want := "->", "ok"
	if command[len(command)-1] == "&" {
		r.send(id, command[:len(command)-1])
		return
	}
	if i := slices.IndexFunc(command, func(w string) bool { return w == "->" || w == "~>" }); i >= 0 {
		arrow, want = command[i], command[i+1]
		command = command[:i]
	}
	matches := func() bool {
		got := r.ask(id, command)
		word, _, _ := strings.Cut(got, " ") // the text of an error follows
		isWanted := want == "?" || slices.Contains(strings.Split(want, "|"), word)
		if !isWanted && arrow == "->" {
			r.t.Fatalf("%s: got %s", strings.Join(words, " "), got)
		}
		return isWanted
	}
	testwait.Until(r.t, matches, words)
}

// ask sends a command, unless it is empty, and returns the caller's next reply.
func (r *row) ask(id callerID, command []string) string {
	if id.name == "op" {
		return r.operate(command[0], "lock:"+command[1])
	}
	if len(command) > 0 {
		r.send(id, command)
	}
	select {
	case reply := <-r.replies.of(id):
		number, isToken := strings.CutPrefix(reply, "token ")
		token, _ := strconv.ParseUint(number, 10, 64)
		if isToken && token > r.token {
			r.token, reply = token, "ok"
		}
		return reply
	case <-testwait.Context(r.t).Done():
		r.t.Fatalf("%s %s: no reply", id.name, command)
		return ""
	}
}

// operate counts the callers of a lock, or revokes it from its only one.
func (r *row) operate(verb, lock string) string {
	answer, err := r.operator.Ask(r.t.Context(), datajson.Request{Do: "list", Space: r.space, Map: lock})
	if err == nil && verb == "queue" {
		return strconv.Itoa(len(answer.Entries))
	}
	if err == nil {
		revoke := datajson.Request{Do: "break", Space: r.space, Map: lock, Key: answer.Entries[0].Key}
		_, err = r.operator.Ask(r.t.Context(), revoke)
	}
	if err != nil {
		return "error " + err.Error()
	}
	return "ok"
}
