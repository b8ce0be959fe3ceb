// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// This file has the doors of TestDoors. Each makes a call as its users would.

const doorSpace = "doors"

// doorTimeout replaces the default of 5 s for a connection. "evensong kv" connects for each of its hundreds of calls,
// so a stall of the machine would often meet one of them.
const doorTimeout = time.Minute

// A door is a way to the replicated data.
type door interface {
	fmt.Stringer
	call(doorCall) doorResult
	// cannot reports whether the door has no way to express a call.
	cannot(doorCall) bool
}

// A doorValue has the Kind "json", "text" or "bytes".
type doorValue struct{ Kind, Data string }

// stored returns the bytes that the daemon keeps, except for the spelling of JSON.
func (v doorValue) stored() string {
	if v.Kind == "text" {
		return quoteJSON(v.Data)
	}
	return v.Data
}

// typed returns the value for doors that guess its kind: a text needs quotes only if it looks like JSON.
func (v doorValue) typed() string {
	if json.Valid([]byte(strings.TrimPrefix(v.Data, "\ufeff"))) {
		return v.stored()
	}
	return v.Data
}

// quoteJSON returns a JSON string. Unlike package json, it keeps bytes that are not UTF-8.
func quoteJSON(s string) string {
	b := []byte{'"'}
	for _, c := range []byte(s) {
		if c < ' ' || c == '"' || c == '\\' {
			b = fmt.Appendf(b, `\u%04x`, c)
		} else {
			b = append(b, c)
		}
	}
	return string(b) + `"`
}

type doorCall struct {
	Do       string    // put, get, delete, list or delete prefix
	Map, Key string    // Key is the prefix of a list
	Value    doorValue // of a put; for a get, the expected one
	TTL      int       // seconds
	Raw      bool      // get: ask for the stored bytes
}

func (c doorCall) String() string {
	return fmt.Sprintf("%s %.30q (%d bytes), key %.30q (%d), %s value %.60q (%d), ttl %d, raw %v",
		c.Do, c.Map, len(c.Map), c.Key, len(c.Key), c.Value.Kind, c.Value.Data, len(c.Value.Data), c.TTL, c.Raw)
}

// exceedsSpread reports whether the value is too large for a message of the Spread protocol.
func (c doorCall) exceedsSpread() bool { return len(c.Value.Data) > client.MaxMessageEvensong }

// listsSpace reports whether the call lists no map. JSON, HTTP and kv then list the maps of the space.
func (c doorCall) listsSpace() bool { return c.Do == "list" && c.Map == "" }

type doorResult struct {
	Refused  string // why the input is invalid
	Failed   string // any other error
	Entries  []doorEntry
	Deleted  int
	exact    bool // the values are the stored bytes
	hidesTTL bool
}

type doorEntry struct {
	Key   string
	Value json.RawMessage // only in JSON; parseDoorAnswer moves it to Bytes
	Bytes []byte
	TTL   float64
}

func (e doorEntry) String() string { return e.Key + "=" + string(e.Bytes) }

// parseDoorAnswer reads the daemon's answer to a call.
func parseDoorAnswer(c doorCall, answer []byte) doorResult {
	var a struct {
		doorEntry
		doorResult
		Outcome, Text string
	}
	err := json.Unmarshal(answer, &a)
	switch {
	case a.Outcome == "invalid":
		return doorResult{Refused: a.Text}
	case err != nil || a.Outcome != "done":
		return doorResult{Failed: string(answer)}
	case c.Do == "get":
		a.Entries, a.exact = []doorEntry{a.doorEntry}, c.Raw
	}
	for i, e := range a.Entries {
		a.Entries[i].Bytes = append(e.Bytes, e.Value...)
	}
	return a.doorResult
}

// openDoors starts a daemon, and returns its doors. The first one can carry each put, and can list the space.
func openDoors(t *testing.T, withPython bool) []door {
	if withPython {
		needPrograms(t, "python3")
	}
	dir, err := os.MkdirTemp("", "doors") // the paths of t.TempDir are too long for sockets
	if err != nil {
		t.Fatal(err)
	}
	socket, admin := filepath.Join(dir, "socket"), filepath.Join(dir, "admin")
	stop, ended := serveInside(t, io.Discard, "--name", "d", "--data-voters", "d", "--data-durability", "memory",
		"--token-timeout", "10s", "--state-dir", dir, "--unix-socket", socket, "--admin-socket", admin)
	t.Cleanup(func() {
		stop()
		if err := errors.Join(<-ended, os.RemoveAll(dir)); err != nil {
			t.Error(err)
		}
	})
	address := "unix:" + socket
	testwait.Until(t, func() bool {
		code, _, _ := evensong("kv", "list", "-s", address)
		return code == 0
	}, "the daemon serves no data")
	doors := []door{
		openMessageDoor(t, cli.NativeAddress(address), false), openMessageDoor(t, address, true), openGoDoor(t, address),
	}
	if withPython {
		doors = append(doors, openPythonDoor(t, "Space", address), openPythonDoor(t, "Data", address))
	}
	return append(doors, kvDoor(address), openHTTPDoor(t, admin))
}

// needPrograms skips a test if a program is missing.
func needPrograms(t *testing.T, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("It needs another program: ", err)
		}
	}
}

// A messageDoor sends JSON messages.
type messageDoor struct {
	t      *testing.T
	conn   *client.Conn
	spread bool
}

func openMessageDoor(t *testing.T, address string, spread bool) door {
	conn, err := client.Dial(t.Context(), address, client.WithMembership(false), client.WithConnectTimeout(doorTimeout))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &messageDoor{t, conn, spread}
}

func (d *messageDoor) String() string { return fmt.Sprintf("JSON (Spread protocol: %v)", d.spread) }

func (d *messageDoor) cannot(c doorCall) bool { return c.listsSpace() || d.spread && c.exceedsSpread() }

func (d *messageDoor) call(c doorCall) doorResult {
	verb, key := strings.TrimSuffix(c.Do, " prefix"), "key"
	if c.Do == "list" || c.Do == "delete prefix" {
		key = "prefix"
	}
	body := fmt.Sprintf(`{"do":%q,"space":%q,"map":%s,%q:%s`, verb, doorSpace, quoteJSON(c.Map), key, quoteJSON(c.Key))
	switch {
	case c.Raw:
		body += `,"raw":true`
	case c.Do == "put" && c.Value.Kind == "bytes":
		body += `,"bytes":"` + base64.StdEncoding.EncodeToString([]byte(c.Value.Data)) + `"`
	case c.Do == "put":
		body += `,"value":` + c.Value.stored()
	}
	if c.TTL > 0 {
		body += fmt.Sprint(`,"ttl":`, c.TTL)
	}
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	defer cancel()
	err := d.conn.Multicast(ctx, client.FIFO, 0, []byte(body+"}"), "#!data#d")
	for err == nil {
		var ev client.Event
		ev, err = d.conn.Next(ctx)
		if m, ok := ev.(*client.Message); ok {
			return parseDoorAnswer(c, m.Data)
		}
	}
	return doorResult{Failed: err.Error()}
}

// A goDoor uses package replicated: with JSON, and with a codec that keeps bytes.
type goDoor struct {
	t          *testing.T
	json, same *replicated.Space
}

type sameBytes struct{}

func (sameBytes) Marshal(v any) ([]byte, error) { return []byte(v.(string)), nil }

func (sameBytes) Unmarshal(data []byte, v any) error {
	*v.(*string) = string(data)
	return nil
}

func openGoDoor(t *testing.T, address string) door {
	open := func(opts ...replicated.Option) *replicated.Space {
		opts = append(opts, replicated.WithClient(client.WithConnectTimeout(doorTimeout)))
		s, err := replicated.Open(t.Context(), address, doorSpace, opts...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		return s
	}
	return &goDoor{t, open(), open(replicated.WithCodec(sameBytes{}))}
}

func (*goDoor) String() string       { return "Go" }
func (*goDoor) cannot(doorCall) bool { return false }

func (d *goDoor) call(c doorCall) (r doorResult) {
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	defer cancel()
	var err error
	switch {
	case c.Raw || c.Value.Kind == "bytes":
		r, err = callMap(ctx, d.same, c, c.Value.Data, func(v string) string { return v })
		r.exact = true
	case c.Value.Kind == "json":
		r, err = callMap(ctx, d.json, c, json.RawMessage(c.Value.Data), func(v json.RawMessage) string { return string(v) })
	default:
		r, err = callMap(ctx, d.json, c, c.Value.Data, quoteJSON)
	}
	switch {
	case errors.Is(err, replicated.ErrUnknown), errors.Is(err, replicated.ErrNoMajority), ctx.Err() != nil:
		return doorResult{Failed: fmt.Sprint(err)}
	case err != nil:
		return doorResult{Refused: err.Error()}
	}
	r.hidesTTL = true
	return r
}

// callMap makes a call on a map with values of type V. stored returns the bytes of such a value.
func callMap[V any](ctx context.Context, s *replicated.Space, c doorCall, v V, stored func(V) string) (
	r doorResult, err error,
) {
	var m *replicated.Map[V]
	if c.Do == "list" {
		m, err = replicated.OpenPrefix[V](ctx, s, c.Map, c.Key)
	} else {
		m, err = replicated.OpenMap[V](ctx, s, c.Map)
	}
	if err != nil {
		return r, err
	}
	defer m.Close()
	found := map[string]V{}
	switch {
	case c.Do == "put" && c.TTL > 0:
		err = m.PutTTL(ctx, c.Key, v, time.Duration(c.TTL)*time.Second)
	case c.Do == "put":
		err = m.Put(ctx, c.Key, v)
	case c.Do == "get":
		found[c.Key], err = m.Get(ctx, c.Key)
	case c.Do == "list":
		found, err = m.All(ctx)
	case c.Do == "delete":
		err = m.Delete(ctx, c.Key)
	default:
		r.Deleted, err = m.DeletePrefix(ctx, c.Key)
	}
	for _, key := range slices.Sorted(maps.Keys(found)) {
		r.Entries = append(r.Entries, doorEntry{Key: key, Bytes: []byte(stored(found[key]))})
	}
	return r, err
}

// A pythonDoor is a process with a Space or a Data.
type pythonDoor struct {
	class string
	in    *json.Encoder
	out   *json.Decoder
}

func openPythonDoor(t *testing.T, class, address string) door {
	cmd := exec.CommandContext(t.Context(), "python3", "-B", "-S", "testdata/doors.py", class, address, doorSpace)
	cmd.Env, cmd.Stderr = append(os.Environ(), "PYTHONPATH=../../clients/python"), os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := cmp.Or(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	return &pythonDoor{class, json.NewEncoder(in), json.NewDecoder(out)}
}

func (d *pythonDoor) String() string { return "Python's " + d.class }

// Data uses a session in the Spread protocol.
func (d *pythonDoor) cannot(c doorCall) bool { return d.class == "Data" && c.exceedsSpread() }

func (d *pythonDoor) call(c doorCall) (r doorResult) {
	call := map[string]any{"Do": c.Do, "Map": []byte(c.Map), "Key": []byte(c.Key), "Kind": c.Value.Kind, "TTL": c.TTL}
	if c.Do == "put" {
		call["Value"] = []byte(c.Value.Data)
	}
	err := d.in.Encode(call)
	if err == nil {
		err = d.out.Decode(&r)
	}
	if err != nil {
		r.Failed = err.Error()
	}
	return r
}

// A kvDoor runs "evensong kv" with the daemon at this address.
type kvDoor string

func (kvDoor) String() string { return "evensong kv" }

// An argument cannot have NUL, and the first slash of MAP/KEY ends the name of the map.
func (kvDoor) cannot(c doorCall) bool {
	return c.listsSpace() || strings.Contains(c.Map+c.Key, "\x00") || strings.Contains(c.Map, "/")
}

func (d kvDoor) call(c doorCall) doorResult {
	flags, args, input := "-o json", []string{c.Map + "/" + c.Key}, ""
	switch text := c.Value.typed(); {
	case c.Raw:
		flags = "--raw"
	case c.Do == "list" || c.Do == "delete prefix":
		flags += " --prefix"
	case c.Do != "put":
	case c.Value.Kind == "bytes":
		flags, args, input = flags+" --raw", append(args, "-"), c.Value.Data
	case text == "-" || strings.Contains(text, "\x00") || c.exceedsSpread(): // no argument can have it
		args, input = append(args, "-"), c.Value.stored()+"\n"
	default:
		args = append(args, text)
	}
	if c.TTL > 0 {
		flags += fmt.Sprintf(" --ttl %ds", c.TTL)
	}
	words := strings.Fields("evensong kv " + strings.TrimSuffix(c.Do, " prefix") + " " + flags)
	words = append(words, "--space", doorSpace, "-s", string(d), "--timeout", doorTimeout.String(), "--")
	var out, errs bytes.Buffer
	switch code := run(append(words, args...), strings.NewReader(input), &out, &errs); {
	case code == cli.ExitUsage:
		return doorResult{Refused: errs.String()}
	case code != 0:
		return doorResult{Failed: errs.String()}
	case c.Raw:
		return doorResult{Entries: []doorEntry{{Bytes: out.Bytes()}}, exact: true, hidesTTL: true}
	case c.Do == "list":
		return parseDoorAnswer(c, fmt.Appendf(nil, `{"outcome":"done","entries":%s}`, &out))
	}
	return parseDoorAnswer(c, out.Bytes())
}

// An httpDoor uses the admin socket.
type httpDoor struct {
	t      *testing.T
	client *http.Client
}

func openHTTPDoor(t *testing.T, socket string) door {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	c := &http.Client{Transport: &http.Transport{DialContext: dial}, Timeout: time.Minute}
	t.Cleanup(c.CloseIdleConnections)
	return &httpDoor{t, c}
}

func (*httpDoor) String() string         { return "HTTP" }
func (*httpDoor) cannot(c doorCall) bool { return c.listsSpace() }

func (d *httpDoor) call(c doorCall) doorResult {
	path, query, body := "/v1/kv/"+doorSpace+"/"+url.PathEscape(c.Map), url.Values{}, ""
	switch {
	case c.Do == "list" || c.Do == "delete prefix":
		query.Set("prefix", c.Key)
	case c.Raw: // a slash in a key has two forms
		path += "/" + url.PathEscape(c.Key)
	default:
		path += "/" + strings.ReplaceAll(url.PathEscape(c.Key), "%2F", "/")
	}
	if c.Do == "put" {
		body = c.Value.typed()
	}
	if c.Raw || c.Do == "put" && c.Value.Kind == "bytes" {
		query.Set("raw", "true")
	}
	if c.TTL > 0 {
		query.Set("ttl", fmt.Sprint(c.TTL))
	}
	method := cmp.Or(map[string]string{"put": "PUT", "get": "GET", "list": "GET"}[c.Do], "DELETE")
	request, err := http.NewRequestWithContext(d.t.Context(), method, "http://evensong"+path+"?"+query.Encode(),
		strings.NewReader(body))
	if err != nil {
		return doorResult{Failed: err.Error()}
	}
	response, err := d.client.Do(request)
	if err != nil {
		return doorResult{Failed: err.Error()}
	}
	defer response.Body.Close()
	answer, _ := io.ReadAll(response.Body) // a part of an answer is no JSON
	switch response.StatusCode {
	case http.StatusBadRequest, http.StatusMethodNotAllowed, http.StatusRequestEntityTooLarge:
		return doorResult{Refused: string(answer)}
	}
	return parseDoorAnswer(c, answer)
}
