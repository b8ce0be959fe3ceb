// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"context"
	"flag"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"evensong/client"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// TestMain lets several demos run at a time, because they mostly wait. Nothing keeps running after the last one.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "4") // "go test -parallel" takes precedence
	goleak.VerifyTestMain(m)
}

// stage runs dev with steps from a pipe, and waits for its output.
type stage struct {
	t     *testing.T
	port  int // of the first daemon
	steps *io.PipeWriter
	heard testtext.Buffer
	done  chan error
}

// open3 runs dev with a screen, or without one if it is nil.
func open3(t *testing.T, screen Screen) *stage {
	in, steps := io.Pipe()
	s := &stage{t: t, port: testport.Reserve(t), steps: steps, done: make(chan error, 1)}
	o := Options{
		RuntimeDir: testcluster.ShortDir(t), Port: s.port, Pause: 20 * time.Millisecond,
		Restart: time.Hour, In: in, Screen: screen,
	}
	go func() { s.done <- Run(t.Context(), o, &s.heard) }()
	return s
}

// see waits until the output matches want, after the match of an earlier call.
func (s *stage) see(from int, want string) (end int) {
	s.t.Helper()
	pattern := regexp.MustCompile(want)
	var match []int
	testwait.Until(s.t, func() bool {
		match = pattern.FindStringIndex(s.heard.String()[from:])
		return match != nil || len(s.done) > 0
	}, want, " in\n", func() string { return s.heard.String()[from:] })
	if match == nil {
		s.t.Fatalf("ended before %q: %v\n%s", want, <-s.done, &s.heard)
	}
	return from + match[1]
}

func (s *stage) say(line string) { io.WriteString(s.steps, line+"\n") }

// end stops the demo by its own step.
func (s *stage) end() {
	s.t.Helper()
	s.say("quit")
	if err := <-s.done; err != nil {
		s.t.Error(err)
	}
	s.steps.Close()
	text := s.heard.String()
	if strings.Contains(text, "DIFFERENT") {
		s.t.Errorf("the output is\n%s", text)
	}
	for line := range strings.Lines(text) {
		if len(line) > 80 {
			s.t.Errorf("too long for a terminal: %q", line)
		}
	}
}

// TestSteps: each step shows the views and the shared count of both sides, and the demo continues if its daemons fail.
func TestSteps(t *testing.T) {
	t.Parallel()
	s := open3(t, nil)
	at := s.see(0, `Next: kill c\n`)
	for _, row := range []struct {
		step string
		want []string // lines, with others in between
	}{
		{"kill a", []string{
			`(    ben cem  new view: |ada ben cem  new view: ada@b, )ben@b, cem@c.*`, // ada may join again first
			`ada ben cem  2 of 3 daemons: a quorum\..*`,
			`             As a crashed, ada sent \d+ more messages, not shown here\.`,
			`    ben cem  .* reached both\.`,
			`             Its program joins again .* as a new member\.`,
			`Next: start a`}},
		{"kill a", []string{`daemon a does not run; start it first`}},
		{"start a", []string{`ada ben cem  3 of 3 daemons: a quorum\..*`, `Next: cut c`}},
		{"cut c", []string{
			`ada ben      2 of 3 daemons: a quorum\. .* continues, .*`,
			`        cem  1 of 3 daemons: no quorum\. .* waits, .*`,
			`Next: heal`,
			`        cem  cem: No quorum here.*`}},
		{"cut c", []string{`daemon c is cut off already`}},
		{"cut a", []string{
			`ada          1 of 3 daemons: no quorum\. .*`,
			`    ben      1 of 3 daemons: no quorum\. .*`,
			`        cem  1 of 3 daemons: no quorum\. .*`,
			`Next: heal`}},
		{"heal", []string{`ada ben cem  3 of 3 daemons: .*`, `Next: pause b`}},
		{"pause b", []string{
			`ada     cem  2 of 3 daemons: .*`,
			`             ben hears nothing. Its view is still: ada@a, ben@b, cem@c`,
			`Next: start b`}},
		{"start b", []string{
			`ada ben cem  3 of 3 daemons: .*`, `Next: in another terminal: .* join .* demo`,
			`ada ben cem  \w+: We have said \d\d+ lines.*`}},
		{"kill a", []string{`Next: start a`}},
		{"start a", []string{`Next: kill a, then the others\. .*`}},
		{"kill a", []string{`Next: kill b`}},
		{"kill b", []string{`Next: kill c`}},
		{"kill c", []string{`             No daemon runs\..*`, `Next: start a`}},
		{"start a", []string{
			`ada ben cem  1 of 3 daemons: no quorum\..*`, `Next: start b`, `ada ben cem  \w+: No quorum here.*`}},
		{"start b", []string{`ada ben cem  2 of 3 daemons: a quorum\. .* at \d\d+\.`, `Next: start c`}},
		{"start c", []string{`ada ben cem  3 of 3 daemons: .*`, `Next: what you like\. quit ends the demo`}},
		{"heal", []string{`the network has no cut; try: cut c`}},
		{"dance", []string{`unknown step "dance".*`}},
	} {
		s.say(row.step)
		at = s.see(at, `(?m)^`+strings.Join(row.want, `\n(?:.*\n)*?`)+`\n`)
	}
	s.end()
}

// TestGuest: a program of the user joins and hears the conversation. The demo notices it, and suggests to kill its
// daemon. The program moves on, with the addresses that the demo prints for it.
func TestGuest(t *testing.T) {
	t.Parallel()
	s := open3(t, nil)
	s.see(0, `programs use +127\.0\.0\.1:`+strconv.Itoa(s.port)+",")
	s.see(0, `ada ben cem  new view: (.*\n)*?ada ben cem  ada: `)
	at := s.see(0, `Next: kill c\n`)
	m := regexp.MustCompile(`join -u dan -s (\S+) demo`).FindStringSubmatch(s.heard.String())
	r, err := client.Roam(t.Context(), strings.Split(m[1], ","), client.WithName("dan"))
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Join(t.Context(), Group); err != nil {
		t.Fatal(err)
	}
	for ctx, heard := testwait.Context(t), 0; heard < 5; {
		ev, err := r.Next(ctx)
		if err != nil {
			t.Fatalf("the guest heard %d lines: %v", heard, err)
		}
		if _, ok := ev.(*client.Message); ok {
			heard++
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for err == nil {
			_, err = r.Next(t.Context())
		}
	})
	at = s.see(at, `new view: ada@a, dan@a, ben@b, cem@c(.*\n)*?Next: kill a\. Your program moves`)
	s.say("kill a")
	s.see(at, `ada ben cem  new view: .*dan@[bc]`)
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	wg.Wait()
	s.end()
}

// TestCutOff: a program does not reach daemons beyond a cut either.
func TestCutOff(t *testing.T) {
	t.Parallel()
	s := open3(t, nil)
	s.say("cut c")
	at := s.see(0, `        cem  1 of 3`)
	s.say("kill c")
	at = s.see(at, `             cem reaches no daemon\.\n`)
	s.say("heal")
	s.see(at, `ada ben cem  2 of 3`)
	s.end()
}

// TestCrash: a crashed daemon starts again at its address, and its talker returns to it.
func TestCrash(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := &stage{t: t}
	p := &printer{w: &s.heard, stop: cancel}
	c, err := start(Options{RuntimeDir: testcluster.ShortDir(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { c.keep(ctx, 2, 100*time.Millisecond, p) })
	wg.Go(func() { converse(ctx, c, company(), 20*time.Millisecond, p) })
	n := s.see(0, `new view: ada@a, ben@b, cem@c`)
	old := c.host(2)
	old.Stop()
	n = s.see(n, `daemon c has stopped, and starts again in 100ms`)
	s.see(n, `new view: ada@a, ben@b, cem@c(.*\n)*?ada ben cem  `)
	if now := c.host(2); now == old || now.ListenAddrs()[0] != old.ListenAddrs()[0] {
		t.Errorf("daemon c is at %v, and was at %v", now.ListenAddrs(), old.ListenAddrs())
	}
}

// TestPage: the page has one address, and another daemon answers while the first one is down.
func TestPage(t *testing.T) {
	t.Parallel()
	s := open3(t, nil)
	defer http.DefaultClient.CloseIdleConnections()
	s.see(0, `#token=\w+\n`)
	m := regexp.MustCompile(`(http://[\d.:]+/)#token=(\w+)`).FindStringSubmatch(s.heard.String())
	get := func(path, token string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), "GET", m[1]+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+token)
		a, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Body.Close()
		b, err := io.ReadAll(a.Body)
		if err != nil {
			t.Fatal(err)
		}
		return a.StatusCode, string(b)
	}
	if code, text := get("", ""); code != 200 || !strings.Contains(text, "page.js") {
		t.Errorf("the page: %d, %.200s", code, text)
	}
	if code, _ := get("v1/status", "wrong"); code != 401 && code != 403 {
		t.Errorf("with a wrong token: %d", code)
	}
	at := 0
	for _, row := range []struct{ step, want string }{
		{"", `"name":"a"`}, {"kill a", `"name":"b"`}, {"kill b", `"name":"c"`}, {"kill c", "nodaemonanswers"},
	} {
		if row.step != "" {
			s.say(row.step)
			at = s.see(at, "> "+row.step+"\n(.*\n)*?Next: ")
		}
		_, text := get("v1/status", m[2])
		if text = strings.ReplaceAll(text, " ", ""); !strings.Contains(text, row.want) {
			t.Errorf("after %q: no %s in %.200s", row.step, row.want, text)
		}
	}
	s.end()
}
