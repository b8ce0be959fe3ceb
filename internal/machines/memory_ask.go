// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"evensong/client"
	"evensong/internal/proto/update"
	"evensong/internal/shared/inbox"
)

// A question is an ephemeral entry of the log, from the program that asks. So each copy comes to it in the same state.
// The answers are ephemeral entries of another object, from the programs that answer. Their keys have the question's
// name and the rank.
const questionKey = "!ask/" // and a random name

// question is the value of the entry.
type question struct {
	Programs []string // that answer. Their places are the ranks
	Question []byte
}

// reply is the value of an answer's entry.
type reply struct {
	Answer []byte
	Error  string
	Missed bool // the program has not had the state. The question must be asked again
	// Large means that Answer would not fit as base64. Its bytes are the value of a second entry, whose key ends with
	// largeSuffix. Error is set too, and has no meaning then.
	Large bool `json:",omitempty"`
}

const largeSuffix = "/large"

// answer answers a question for this program, in the state in which the copy is. Only run calls it.
func (f *machineCopy) answer(key string, at uint64, q *question, missed bool) {
	rank := slices.Index(q.Programs, f.replay.self)
	if rank < 0 {
		return
	}
	r := reply{Missed: missed}
	if !missed {
		b, err := f.replay.answer(rank, len(q.Programs), q.Question)
		r.Answer = b
		if err != nil {
			r.Error = err.Error()
		}
	}
	writes := f.replyWrites(answerKey(strings.TrimPrefix(key, questionKey), rank), r)
	f.spawn(func() {
		open := []update.Check{{Kind: update.Log, Object: f.name, Key: key, Version: at}}
		_, _ = f.space.host.Transact(f.space.ctx, open, writes) // without a majority, the question ends too
	})
}

// maxAskBytes bounds a question and an answer. All versions of the rules accept this size.
const maxAskBytes = update.MaxSmallValue

// replyWrites returns the writes that store a reply.
func (f *machineCopy) replyWrites(key string, r reply) (writes []update.Write) {
	write := func(key string, value []byte) update.Write {
		object := f.name + update.AnswersSuffix
		return update.Write{Do: update.WriteEphemeral, Kind: update.Log, Object: object, Key: key, Value: value}
	}
	value, _ := json.Marshal(&r) // a reply has only bytes, strings and booleans
	if len(value) > maxAskBytes {
		n := len(r.Answer)
		short := reply{Error: fmt.Sprintf("the encoded answer has %d bytes; return at most %d", n, maxAskBytes)}
		switch {
		case r.Error != "":
			short.Error = fmt.Sprintf("%.1000s", r.Error)
		case n <= maxAskBytes:
			short.Large = true
			short.Error = fmt.Sprintf("the encoded answer has %d bytes; update the program that asks", n)
			writes = append(writes, write(key+largeSuffix, r.Answer))
		}
		value, _ = json.Marshal(&short)
	}
	return append(writes, write(key, value))
}

func answerKey(name string, rank int) string { return fmt.Sprintf("%s/%06d", name, rank) }

// Unanswered is the error of a context that has ended before some programs have answered.
type Unanswered struct {
	Programs []string
	error
}

// Ask asks all programs, until all that were asked have answered. It returns the answers in the order of the ranks.
func (f *machineCopy) Ask(ctx context.Context, q []byte) ([][]byte, error) {
	a := &answers{got: map[string][]byte{}, news: make(chan struct{}, 1)}
	o := f.space.host.Follow(update.Log, f.name+update.AnswersSuffix, "", a)
	defer o.Stop(client.ErrClosed)
	if err := o.Open(ctx); err != nil {
		return nil, err
	}
	for {
		var programs []string
		if err := f.within(ctx, func() { programs = slices.Sorted(maps.Keys(f.replay.members)) }); err != nil {
			return nil, err
		}
		if len(programs) == 0 {
			return nil, errors.New("no program with the right to change the space has a copy")
		}
		name := fmt.Sprintf("%016x", rand.Uint64())
		// A question has only strings and bytes.
		value, _ := json.Marshal(&question{programs, q})
		if len(value) > maxAskBytes { // it travels as base64, beside the names of the programs
			rest := len(value) - base64.StdEncoding.EncodedLen(len(q))
			return nil, fmt.Errorf("the encoded question has %d bytes; use at most %d", len(q), (maxAskBytes-rest)/4*3)
		}
		if _, err := f.space.host.Transact(ctx, nil, []update.Write{f.entry(update.WriteEphemeral, questionKey+name, value)}); err != nil {
			if errors.Is(err, ErrUnknown) { // the question may be there
				f.spawn(func() { f.forget(a, name) })
			}
			return nil, err
		}
		replies, again, err := f.collect(ctx, a, name, programs)
		f.spawn(func() { f.forget(a, name) })
		if !again {
			return replies, err
		}
	}
}

// collect waits for the answers to a question. again means that a program has ended, or has missed the question.
func (f *machineCopy) collect(ctx context.Context, a *answers, name string, programs []string) (out [][]byte, again bool, err error) {
	for {
		moved := f.moves()
		var missing []string
		out = nil
		for rank, p := range programs {
			r, err := a.reply(answerKey(name, rank))
			switch {
			case err != nil:
				return nil, false, err
			case r == nil:
				missing = append(missing, p)
				continue
			case r.Missed:
				return nil, true, nil
			case r.Error != "":
				return nil, false, fmt.Errorf("%s: %s", p, r.Error)
			}
			out = append(out, r.Answer)
		}
		if len(missing) == 0 {
			return out, false, nil
		}
		err := f.unusable()
		if err != nil {
			return nil, false, err
		}
		if f.rlock(ctx) == nil { // otherwise the select returns the reason
			gone := slices.ContainsFunc(missing, func(p string) bool { _, ok := f.replay.members[p]; return !ok })
			f.mu.RUnlock()
			if gone {
				return nil, true, nil
			}
		}
		select {
		case <-a.news:
		case <-moved:
		case <-f.ended:
			return nil, false, f.why()
		case <-ctx.Done():
			return out, false, Unanswered{missing, ctx.Err()}
		}
	}
}

// forget removes a question and its answers, and those to questions whose program has gone.
func (f *machineCopy) forget(a *answers, name string) {
	trim := func(n string) update.Write {
		return update.Write{Do: update.WriteTrim, Kind: update.Log, Object: f.name + update.AnswersSuffix, Key: n + "/", End: n + "0"}
	}
	w := []update.Write{f.entry(update.WriteDelete, questionKey+name, nil), trim(name)}
	names := a.names()
	if f.reach(f.space.ctx) == nil { // then the copy knows all these questions, if they are open
		f.mu.RLock()
		for _, n := range names {
			if n != name && !f.replay.questions[n] && len(w) < update.MaxWrites {
				w = append(w, trim(n))
			}
		}
		f.mu.RUnlock()
	}
	_, _ = f.space.host.Transact(f.space.ctx, nil, w) // they end with the sessions
}

// answers are the contents of the answers' object.
type answers struct {
	mu   sync.Mutex
	got  map[string][]byte
	news chan struct{} // has an element if an answer has come
}

func (a *answers) Begin() {}

func (a *answers) Set(key, value []byte, _ uint64, deleted bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case deleted && len(value) > 0:
		maps.DeleteFunc(a.got, func(k string, _ []byte) bool { return k >= string(key) && k < string(value) })
	case deleted:
		delete(a.got, string(key))
	default:
		a.got[string(key)] = append([]byte{}, value...)
	}
}

func (a *answers) Show() { inbox.Wake(a.news) }

func (a *answers) Stop(error) {}

func (a *answers) find(key string) []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.got[key]
}

// reply returns the reply with a key; nil: it has not arrived.
func (a *answers) reply(key string) (*reply, error) {
	b := a.find(key)
	if b == nil {
		return nil, nil
	}
	r := new(reply)
	if err := json.Unmarshal(b, r); err != nil || !r.Large {
		return r, err
	}
	b = a.find(key + largeSuffix)
	if b == nil {
		return nil, nil
	}
	return &reply{Answer: b}, nil
}

// names returns the names of the questions with answers.
func (a *answers) names() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	names := map[string]bool{}
	for k := range a.got {
		name, _, _ := strings.Cut(k, "/")
		names[name] = true
	}
	return slices.Sorted(maps.Keys(names))
}
