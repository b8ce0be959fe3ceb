// SPDX-License-Identifier: Apache-2.0

// Package dev is "evensong dev": three daemons in one process on loopback, and a conversation in a group that a user
// can watch and join. It uses real sockets throughout; nothing in it depends on the common process.
package dev

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"time"
)

// Options configure a run. The zero value runs until the context ends, on port 4803 if that is free.
type Options struct {
	Port  int           // TCP port of the first daemon; zero means 4803; see listeners
	For   time.Duration // how long; zero: until the context ends
	Pause time.Duration // between two lines of the conversation; zero means 2s
	Color bool
	// EtcdPort is the port of the first daemon for etcd's clients. Zero means 2379. See etcdListen.
	EtcdPort int
	// RuntimeDir is the directory of the admin sockets. Empty: the default of the commands.
	RuntimeDir string
	Log        *slog.Logger // for warnings and errors of the daemons; nil: none
	// Program is the name of the program in suggested commands. Empty: evensong.
	Program string
	// Restart is how long a crashed daemon stays away. Zero means 10s. After a kill by the user, it stays away until
	// the user starts it.
	Restart time.Duration
	// In has the user's steps, one on each line; see help. Its end does not end the run. Run does not wait for a read
	// that is under way.
	In io.Reader
	// Screen is the terminal that In and the output belong to. Then In has single keys. Nil: none.
	Screen Screen
}

// Group is where the conversation takes place.
const Group = "demo"

var names = [...]string{"a", "b", "c"}

// Run starts the daemons and the conversation, and writes the events to out until the run ends. It ends in order when
// the context ends, and also when out fails because its reader is gone.
func Run(ctx context.Context, o Options, out io.Writer) error {
	if o.For > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.For)
		defer cancel()
	}
	o.Pause = cmp.Or(o.Pause, 2*time.Second)
	o.Restart = cmp.Or(o.Restart, 10*time.Second)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	p := &printer{w: out, color: o.Color, screen: o.Screen, stop: stop}
	c, err := start(o)
	if err != nil {
		return err
	}
	text, join := c.introduction(o)
	p.introduce(text, c.links())
	var wg sync.WaitGroup
	for i := range names {
		wg.Go(func() { c.keep(ctx, i, o.Restart, p) })
	}
	wg.Go(func() { c.renew(ctx, p) })
	ms := company()
	steps := make(chan string, 16) // so that "quit" does not wait for a step
	go read(ctx, o.In, steps, p)
	g := &playground{c: c, ms: ms, p: p, join: join, done: map[string]bool{}, pause: o.Pause}
	wg.Go(func() { g.play(ctx, steps) })
	if o.Screen != nil {
		p.ask("")
		context.AfterFunc(ctx, o.Screen.Close)
	}
	context.AfterFunc(ctx, c.resumeAll) // a paused daemon does not answer programs that leave
	converse(ctx, c, ms, o.Pause, p)
	wg.Wait()
	p.say("Stopping the daemons.")
	c.quiet.Store(true)
	c.close()
	return nil
}

// usualPorts are the ports in the manual.
const usualPorts = "4803,4804,4805"

// links are the addresses that the printer keeps in sight.
func (c *cluster) links() []link {
	list := []link{
		{"in a browser", c.page.address()},
		{"slow motion", c.page.simulator()},
		{"programs use", strings.Join(c.addresses(), ",")},
	}
	if command := c.etcdctl(); command != "" {
		list = append(list, link{address: command}) // a label would make the line too long
	}
	return list
}

// introduction describes the cluster and the user's possible steps. join is the command that joins the group.
func (c *cluster) introduction(o Options) (text, join string) {
	var list []string // the addresses, in the format of our commands
	for i, address := range c.addresses() {
		_, port, _ := net.SplitHostPort(address)
		if len(c.seats[i].unix) == 0 && runtime.GOOS != "windows" {
			port += "@localhost"
		}
		list = append(list, port)
	}
	program, short, note := cmp.Or(o.Program, "evensong"), strings.Join(list, ","), ""
	if o.Port == 0 && short != usualPorts {
		note = "\nA port of " + usualPorts + " is in use, so the demo took others.\n"
	}
	if command := c.etcdctl(); command != "" {
		note = "  " + command + "\n" + note
	}
	join = fmt.Sprintf("%s join -u dan -s %s %s", program, short, Group)
	return fmt.Sprintf(`Three daemons run: a, b and c. Through them, the programs
ada, ben and cem talk in the group %q. Each line begins
with those of them that received it. A view is a list of the
members.

  in a browser   %s
  slow motion    %s
  join in        %s
  shared data    %s kv watch -s %s lines
  causes         %s explain
  programs use   %s
%s`, Group, c.page.address(), c.page.simulator(), join, program, short, program, strings.Join(c.addresses(), ","), note), join
}
