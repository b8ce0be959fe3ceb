// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"evensong/client"
)

// The space asks its daemon in JSON for the few facts that no frame carries: see docs/data-requests.md.

// askPause is the time between two questions about a state that will change soon, or to a busy daemon.
const askPause = 100 * time.Millisecond

// reply has the parts of an answer that the space needs.
type reply struct {
	ID      string `json:"id"`
	Outcome string `json:"outcome"`
	Text    string `json:"text"`

	// The answer to a get says how an entry ends.
	Version uint64   `json:"version"`
	TTL     float64  `json:"ttl"`
	Keep    *float64 `json:"keep"`
	Owned   bool     `json:"owned"`

	// The answer to a status says whether the daemons give locks.
	Status struct {
		Commits bool `json:"commits"`
	} `json:"status"`
	LockWait bool `json:"lock_wait"`
}

// questions are the requests in JSON that wait for their answers. The lock of the space guards them.
type questions struct {
	conn    *client.Conn // of the last session
	last    uint64
	waiting map[string]chan reply // by ID
}

// ask sends a request to the daemon. The outcome is empty if the connection was lost. While the answer is late, catchUp
// finds out whether the daemons still work.
func (s *Space) ask(ctx context.Context, topic string, request map[string]any, catchUp func() error) (reply, error) {
	q, answer := &s.questions, make(chan reply, 1)
	s.mu.Lock()
	q.last++
	conn, id := q.conn, strconv.FormatUint(q.last, 10)
	if !s.usable {
		s.mu.Unlock()
		return reply{}, nil
	}
	q.waiting[id] = answer
	s.mu.Unlock()
	defer s.endQuestion(reply{ID: id})
	request["id"] = id
	body, _ := json.Marshal(request) // it has only strings and booleans
	if conn.Multicast(ctx, client.FIFO, 0, body, dataGroup(conn)) != nil {
		return reply{}, ctx.Err()
	}
	for {
		select {
		case r := <-answer:
			return r, nil
		case <-ctx.Done():
			return reply{}, ctx.Err()
		case <-time.After(time.Second):
		}
		if err := catchUp(); err != nil {
			return reply{}, fmt.Errorf("ask for %s: %w", topic, err)
		}
	}
}

// dataGroup returns the name under which the daemon of a session takes requests in JSON.
func dataGroup(conn *client.Conn) string {
	me := conn.PrivateGroup()
	return "#!data" + me[max(strings.LastIndexByte(me, '#'), 0):]
}

// handleMessage passes an answer of the daemon to its question.
func (s *Space) handleMessage(conn *client.Conn, m *client.Message) {
	var r reply
	if m.Sender == dataGroup(conn) && json.Unmarshal(m.Data, &r) == nil {
		s.endQuestion(r)
	}
}

func (s *Space) endQuestion(r reply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if answer := s.questions.waiting[r.ID]; answer != nil {
		answer <- r
		delete(s.questions.waiting, r.ID)
	}
}

// moveTo ends the questions of the last session, and sends further ones to conn.
func (q *questions) moveTo(conn *client.Conn) {
	for _, answer := range q.waiting {
		close(answer)
	}
	q.conn, q.waiting = conn, map[string]chan reply{}
}
