// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/replicated"
)

// errFailed is the function's own error.
var errFailed = errors.New("failed")

var badWords = map[string]any{
	"$text": "\x9f", "$nan": math.NaN(), "$large": strings.Repeat("x", 10<<20),
	"$empty": "", "$long": strings.Repeat("k", 1025),
}

// driveGo runs each caller in a goroutine.
func driveGo(t *testing.T, at addresses, replies *mailboxes) driver {
	spaces, callers := map[callerID]*replicated.Space{}, map[callerID]*caller{}
	return func(id callerID, command []string) {
		program := callerID{id.space, id.name[:1]}
		if spaces[program] == nil {
			address := at.full
			if program.name == "r" {
				address = at.readOnly
			}
			s, err := replicated.Open(t.Context(), address, id.space)
			if err != nil {
				replies.of(id) <- "unopened " + err.Error()
				return
			}
			t.Cleanup(func() { s.Close() })
			spaces[program] = s
		}
		if callers[id] == nil {
			c := &caller{space: spaces[program], commands: make(chan []string, 1), replies: replies.of(id)}
			callers[id] = c
			go func() { _, _ = c.serve(t.Context()) }() // it ends with the test
		}
		callers[id].commands <- command
	}
}

// A caller carries out the commands of testdata/promises.txt with the Go client. Its keys are in the map "m".
type caller struct {
	space      *replicated.Space
	commands   chan []string
	replies    chan<- string
	m          *replicated.Map[any]
	tx, lastTx *replicated.Tx // tx is nil outside the function of a transaction
	token      replicated.Token
}

// serve takes commands until the present function ends, and returns its outcome.
func (c *caller) serve(ctx context.Context) (any, error) {
	for {
		var words []string
		select {
		case words = <-c.commands:
		case <-ctx.Done(): // the test has ended, or the lock is lost
			return nil, nil
		}
		words = slices.Concat(words, []string{"", ""})
		switch words[0] {
		case "return":
			return valueOf(words[1]), nil
		case "fail":
			return nil, errFailed
		case "outlast": // waits for the loss of the lock
			<-ctx.Done()
			return nil, nil
		}
		c.replies <- replyOf(c.do(ctx, words[0], words[1], words[2]))
	}
}

func replyOf(text string, err error) string {
	switch {
	case err == nil:
		return cmp.Or(text, "ok")
	case errors.Is(err, errFailed):
		return "failed"
	case errors.Is(err, replicated.ErrNotFound):
		return "missing"
	case errors.Is(err, replicated.ErrLost):
		return "lost"
	case errors.Is(err, replicated.ErrHeld), errors.Is(err, context.DeadlineExceeded):
		return "held"
	}
	return "error " + err.Error()
}

func valueOf(word string) any {
	value, isBad := badWords[word]
	if !isBad {
		_ = json.Unmarshal([]byte(word), &value) // no word is nil
	}
	return value
}

func textOf(value any, err error) (string, error) {
	text, _ := json.Marshal(value)
	return string(text), err
}

func spoil(value any) {
	if list, ok := value.([]any); ok {
		list[0] = "spoiled"
	}
}

func (c *caller) do(ctx context.Context, verb, key, word string) (text string, err error) {
	if bad, ok := badWords[key].(string); ok {
		key = bad
	}
	switch verb {
	case "close":
		return "", c.space.Close()
	case "add":
		delta, _ := strconv.ParseInt(word, 10, 64)
		if c.tx != nil {
			c.space.Counter(key).In(c.tx).Add(delta)
			return "", nil
		}
		return textOf(c.space.Counter(key).Add(ctx, delta))
	case "lock", "try", "hurry": // hurry gives up soon
		return "", c.lock(ctx, verb, key)
	case "token": // the runner demands that it grows
		return fmt.Sprint("token ", uint64(c.token)), nil
	case "raw", "rawget": // the stored text
		m, err := replicated.OpenMap[json.RawMessage](ctx, c.space, "m")
		if err != nil {
			return "", err
		}
		if verb == "raw" {
			return "", m.Put(ctx, key, json.RawMessage(word))
		}
		return textOf(m.Get(ctx, key))
	case "misread": // a read of a transaction that fails
		m, err := replicated.OpenPrefix[any](ctx, c.space, "m", "x")
		if err != nil {
			return "", err
		}
		return textOf(m.In(c.tx).Get("k"))
	}
	if c.m == nil {
		c.m, err = replicated.OpenMap[any](ctx, c.space, "m")
		if err != nil {
			return "", err
		}
	}
	value := valueOf(word)
	defer spoil(value)
	if c.tx != nil && verb != "update" {
		return c.doInTransaction(verb, key, value)
	}
	return c.doInMap(ctx, verb, key, value)
}

func (c *caller) doInTransaction(verb, key string, value any) (string, error) {
	m := c.m.In(c.tx)
	switch verb {
	case "get":
		return textOf(m.Get(key))
	case "spoil":
		old, err := m.Get(key)
		spoil(old)
		return "", err
	case "put":
		m.Put(key, value)
	case "delete":
		m.Delete(key)
	default:
		panic("no such command in a transaction: " + verb)
	}
	return "", nil
}

func (c *caller) doInMap(ctx context.Context, verb, key string, value any) (text string, err error) {
	switch verb {
	case "get":
		return textOf(c.m.Get(ctx, key))
	case "spoil": // changes the result of a read
		old, err := c.m.Get(ctx, key)
		spoil(old)
		return "", err
	case "put":
		return "", c.m.Put(ctx, key, value)
	case "ttl":
		return "", c.m.PutTTL(ctx, key, value, 200*time.Millisecond)
	case "ephemeral":
		return "", c.m.PutEphemeral(ctx, key, value)
	case "delete":
		return "", c.m.Delete(ctx, key)
	case "late": // a put in the transaction that has ended
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("%v", p)
			}
		}()
		c.m.In(c.lastTx).Put(key, value)
		return "", nil
	case "touch": // an update that returns the old value
		_, err = c.m.Update(ctx, key, func(old any) (any, error) { return old, nil })
		return "", err
	case "increase": // adds 1 to the key "n", with update or transact
		return "", c.increase(ctx, key, new(atomic.Int64))
	case "contend": // many callers do so at once
		return c.contend(ctx, key)
	}
	// The first run of a function sees the program's copy, so that must be up to date.
	if _, err := c.m.All(ctx); err != nil {
		return "", err
	}
	switch verb {
	case "update":
		_, err = c.m.Update(ctx, key, func(old any) (any, error) {
			c.replies <- replyOf(textOf(old, nil))
			outer := c.tx
			defer func() { c.tx = outer }()
			c.tx = nil
			return c.serve(ctx)
		})
		return "", err
	case "transact":
		defer func() { c.tx = nil }()
		return "", c.space.Transact(ctx, func(tx *replicated.Tx) error {
			c.tx, c.lastTx = tx, tx
			c.replies <- "runs"
			_, err := c.serve(ctx)
			return err
		})
	}
	panic("no such command: " + verb)
}

func (c *caller) increase(ctx context.Context, call string, runs *atomic.Int64) error {
	more := func(old any) (any, error) {
		runs.Add(1)
		n, _ := old.(float64)
		return n + 1, nil
	}
	if call == "update" {
		_, err := c.m.Update(ctx, "n", more)
		return err
	}
	return c.space.Transact(ctx, func(tx *replicated.Tx) error {
		old, _ := c.m.In(tx).Get("n") // a missing key counts as zero
		next, err := more(old)
		c.m.In(tx).Put("n", next)
		return err
	})
}

// contend reports "fair" if all increases count, and took at most three runs each on average.
func (c *caller) contend(ctx context.Context, call string) (string, error) {
	const contenders, rounds = 16, 5
	var runs atomic.Int64
	var all sync.WaitGroup
	for range contenders {
		all.Go(func() {
			for range rounds {
				_ = c.increase(ctx, call, &runs) // the total shows a failure
			}
		})
	}
	all.Wait()
	total, err := c.m.Get(ctx, "n")
	if total == float64(contenders*rounds) && runs.Load() <= 3*contenders*rounds {
		return "fair", nil
	}
	return fmt.Sprintf("%d runs for %v", runs.Load(), total), err
}

func (c *caller) lock(ctx context.Context, verb, name string) error {
	take := c.space.Lock
	switch verb {
	case "try":
		take = c.space.TryLock
	case "hurry":
		limited, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		ctx = limited
	}
	return take(ctx, name, func(ctx context.Context, token replicated.Token) error {
		c.token = token
		c.replies <- "runs"
		_, err := c.serve(ctx)
		return err
	})
}
