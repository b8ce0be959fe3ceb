// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"context"
	"fmt"
	"log"
	"slices"

	"evensong/client"
	"evensong/vsync"
)

// An asker puts questions to a group. It must receive all events of its session.
type asker struct {
	conn    *vsync.Conn
	group   string
	members []string // of the current view
	waiting []string // members that owe an answer
	number  int16    // of the last question; the message type of the question and its answers
}

// next receives one event, and follows the views. It returns nil unless the event is a message.
func (a *asker) next(ctx context.Context) (*vsync.Message, error) {
	ev, err := a.conn.Next(ctx)
	switch ev := ev.(type) {
	case *vsync.Message:
		return ev, nil
	case *vsync.View:
		a.members = ev.Members
		// Use Came, not Members. A member that has restarted or was cut off can be in both views under one name,
		// although it has missed the question.
		a.waiting = slices.DeleteFunc(a.waiting, func(name string) bool { return !slices.Contains(ev.Came, name) })
	}
	return nil, err
}

// ask returns the answers by member, when each other member has answered or has gone. A crash needs no timeout. Give
// ctx a deadline for members that stay connected and never answer.
func (a *asker) ask(ctx context.Context, question string) (map[string]string, error) {
	a.number = a.number%30_000 + 1
	err := a.conn.Multicast(ctx, a.group, client.Agreed, a.number, []byte(question))
	if err != nil {
		return nil, err
	}
	me := a.conn.PrivateGroup()
	answers := map[string]string{}
	for delivered := false; !delivered || len(a.waiting) > 0; {
		m, err := a.next(ctx)
		switch {
		case err != nil:
			return answers, err
		case m == nil || m.Type != a.number:
			continue
		case m.Sender == me: // the question goes to the view in which it comes back
			delivered = true
			a.waiting = slices.Clone(a.members)
		case m.Group == me:
			answers[m.Sender] = string(m.Data)
		default: // a question of another member
			continue
		}
		a.waiting = slices.DeleteFunc(a.waiting, func(name string) bool { return name == m.Sender })
	}
	return answers, nil
}

// answerQuestions replies until the session ends. A message to a private group never waits for a view change.
func answerQuestions(ctx context.Context, c *vsync.Conn, reply func(question string) string) {
	for ev, err := range c.Events(ctx) {
		m, isQuestion := ev.(*vsync.Message)
		if isQuestion {
			err = c.Multicast(ctx, m.Sender, client.Agreed, m.Type, []byte(reply(string(m.Data))))
		}
		if err != nil {
			return
		}
	}
}

// Alice asks all members and gathers their answers. Carol crashes before she answers, and the next view ends the wait.
func Example_askAllMembers() {
	ctx := context.Background()
	addr, stop := start()
	defer stop()
	join := func(name string) *vsync.Conn {
		c, err := vsync.Dial(ctx, "evensong://"+addr, vsync.WithAutoFlush(), vsync.WithClient(client.WithName(name)))
		if err == nil {
			err = c.Join(ctx, "stock")
		}
		if err != nil {
			log.Fatal(err)
		}
		return c
	}
	for name, count := range map[string]int{"bob": 3, "carol": 4, "dave": 5} {
		c := join(name)
		defer c.Close()
		go answerQuestions(ctx, c, func(item string) string {
			if name == "carol" {
				c.Abort()
			}
			return fmt.Sprint(count, " ", item)
		})
	}
	alice := &asker{conn: join("alice"), group: "stock"}
	defer alice.conn.Close()
	for len(alice.members) < 4 {
		_, err := alice.next(ctx)
		if err != nil {
			log.Fatal(err)
		}
	}

	answers, err := alice.ask(ctx, "apples")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("answers:", answers)
	fmt.Println("members:", alice.members)
	// Output:
	// answers: map[#bob#d1:3 apples #dave#d1:5 apples]
	// members: [#alice#d1 #bob#d1 #dave#d1]
}
