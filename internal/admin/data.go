// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
)

// Replicated data over HTTP, for programs without a client library. It needs separate rights: a token to operate the
// daemon does not give access to the data of programs.

const (
	dataPath      = "/v1/kv/"
	maxValueBytes = data.MaxLargeValue // body of a PUT or POST
	dataTime      = 12 * time.Second   // for an answer: a daemon abandons a request after ten seconds
)

// MaxDataAnswer is how many bytes an answer may have: the largest key and value fit in base64.
const MaxDataAnswer = data.MaxLargeValue/3*4 + 128<<10

// dataQuery is a request for replicated data while the server reads it.
type dataQuery struct{ datajson.Request }

// dataErrors are the codes and statuses of outcomes other than "done".
var dataErrors = map[string]string{
	datajson.NotFound: api.CodeNotFound, datajson.Invalid: api.CodeInvalid, datajson.TooLarge: api.CodeTooLarge,
	datajson.Conflict: api.CodeConflict, datajson.WrongKind: api.CodeConflict, datajson.Frozen: api.CodeConflict,
	datajson.Full: api.CodeFull, datajson.Busy: api.CodeUnavailable, datajson.NoMajority: api.CodeUnavailable,
	datajson.Unknown: api.CodeUnknown, datajson.Refused: api.CodeRefused,
}

func (s *Server) handleData(mux *http.ServeMux) {
	mux.HandleFunc("/v1/spaces", s.known(maxRequestBytes, func(*peer, *http.Request) *api.Error { return nil }, s.serveSpaces))
	for _, path := range []string{"/v1/kv/{space}", "/v1/kv/{space}/{map}", "/v1/kv/{space}/{map}/{key...}"} {
		mux.HandleFunc(path, s.known(maxValueBytes, mayUse, s.serveData))
	}
}

func (s *Server) serveData(w http.ResponseWriter, r *http.Request, p *peer) {
	var res *reservation
	d, err := dataRequest(w, r)
	if err == nil {
		res, err = s.reserve(r, p, &d.Request)
	}
	if err == nil {
		defer res.release()
		err = d.readBody(r, res)
	}
	if err != nil {
		reply(w, nil, err)
		return
	}
	travel := d.TravelTime() // the daemon allows a large write this further time
	if travel > 0 {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(answerTime + travel))
	}
	ctx, cancel := context.WithTimeout(r.Context(), dataTime+travel)
	defer cancel()
	a, err := s.askData(ctx, &d.Request, res)
	switch {
	case err != nil:
		reply(w, nil, err)
	case a.Outcome != datajson.Done:
		reply(w, nil, &api.Error{Code: cmp.Or(dataErrors[a.Outcome], api.CodeFailed), Text: a.Text, Next: d.advice(&a)})
	default:
		reply(owedWriter{w, res}, rawJSON(a.Encode(MaxDataAnswer)), nil)
	}
}

// advice returns the next step after a read of a counter, which has no path of its own. Otherwise it is empty.
func (d *dataQuery) advice(a *datajson.Answer) string {
	if d.Changes() || a.Reason != datajson.ReasonCounter {
		return ""
	}
	return fmt.Sprintf("the list of the space has its value: GET %s%s?prefix=%s",
		dataPath, url.PathEscape(d.Space), url.QueryEscape(d.Map))
}

// keepKeys hides the slashes and dots of a key from the mux, which would redirect a//b and a/../b to other keys.
func keepKeys(mux http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rest, isData := strings.CutPrefix("/"+strings.TrimLeft(r.URL.EscapedPath(), "/"), dataPath)
		if !isData {
			mux.ServeHTTP(w, r)
			return
		}
		parts := strings.SplitN(rest, "/", 3) // space, map, key
		for i, part := range parts {
			if i < 2 && (part == "" || strings.EqualFold(part, "%2F")) { // the mux would not know the path
				reply(w, nil, api.Invalid("write /v1/kv/SPACE/MAP/KEY", "the name of the space or of the map is empty, or a slash"))
				return
			}
			parts[i] = strings.NewReplacer("/", "%2F", ".", "%2E").Replace(part)
		}
		r = r.Clone(r.Context())
		r.URL.RawPath = dataPath + strings.Join(parts, "/")
		r.URL.Path, _ = url.PathUnescape(r.URL.RawPath) // EscapedPath has returned valid escapes
		mux.ServeHTTP(w, r)
	})
}

// rawJSON is an answer that is JSON already.
type rawJSON []byte

// mayUse checks the right to a space.
func mayUse(p *peer, r *http.Request) *api.Error {
	space, right, patterns := r.PathValue("space"), "read", p.rights.read
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		right, patterns = "change", p.rights.change
	}
	if fits(patterns, space) {
		return nil
	}
	return &api.Error{Code: api.CodeRefused, Text: fmt.Sprintf("the token of %q has no permission to %s the space %q", p.token, right, space),
		Next: fmt.Sprintf("to permit it, add %s=%s after the token in the daemon's token file", right, space)}
}

// dataRequest reads a request.
func dataRequest(w http.ResponseWriter, r *http.Request) (d dataQuery, err error) {
	d.Request = datajson.Request{
		Do: datajson.DoList, Space: r.PathValue("space"), Map: r.PathValue("map"), Key: r.PathValue("key"),
	}
	switch {
	case d.Map == "" && r.Method == http.MethodPost:
		d.Do = datajson.DoTransact
	case d.Key == "" && r.Method == http.MethodDelete:
		if !r.URL.Query().Has("prefix") && !r.URL.Query().Has("all") {
			w.Header().Set("Allow", http.MethodGet)
			return d, &api.Error{Code: api.CodeMethod, Text: "the path has no key", Next: manyKeysAdvice}
		}
		d.Do = datajson.DoDelete
	case d.Key == "":
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			return d, wrongMethod(w, r, http.MethodGet, "use GET")
		}
		d.After = r.URL.Query().Get("after")
		if d.Limit, err = pageLimit(r); err != nil {
			return d, err
		}
	default:
		switch r.Method {
		case http.MethodPut:
			d.Do = datajson.DoPut
		case http.MethodDelete:
			d.Do = datajson.DoDelete
		case http.MethodGet, http.MethodHead:
			d.Do = datajson.DoGet
		default:
			return d, wrongMethod(w, r, "GET, PUT, DELETE", "use GET, PUT or DELETE")
		}
	}
	err = cmp.Or(d.readOptions(r), d.readTTL(r.URL.Query()), d.readRange(r.URL.Query()))
	d.MoveBinaryKeys()
	return d, err
}

// readBody reads the value of a put, or a transaction.
func (d *dataQuery) readBody(r *http.Request, res *reservation) error {
	if d.Do != datajson.DoPut && d.Do != datajson.DoTransact {
		return nil
	}
	body, err := res.readBody(r)
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch {
	case err != nil:
		return bodyError(err)
	case d.Do == datajson.DoTransact:
		d.Request, err = datajson.ParseTransaction(d.Space, body)
		if err != nil {
			return &api.Error{Code: api.CodeInvalid, Text: err.Error()}
		}
	case kind == "application/json" && !json.Valid(body):
		return api.Invalid("correct the value, or omit this Content-Type to store it as a string",
			"the value is not JSON, although its Content-Type says so")
	case d.Raw:
		d.Bytes = body
		d.Raw = false
	default:
		d.Value, d.Bytes = datajson.ParseValueFor(d.Space, d.Map, body)
	}
	return nil
}

// bodyError converts the error of a body that is too large or incomplete. Other errors and nil stay as they are.
func bodyError(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return api.Invalid("send the request again", "the body is incomplete, so the request had no effect")
	}
	large, isTooLarge := errors.AsType[*http.MaxBytesError](err)
	if !isTooLarge {
		return err
	}
	text := fmt.Sprintf("the body of the request is larger than %d bytes", large.Limit)
	return &api.Error{Code: api.CodeTooLarge, Text: text}
}

// readOptions reads the options and the condition of a request.
func (d *dataQuery) readOptions(r *http.Request) (err error) {
	q := r.URL.Query()
	for _, flag := range []struct {
		name  string
		given bool
		value *bool
	}{
		{"stale", q.Get("stale") != "", &d.Stale}, {"raw", q.Has("raw"), &d.Raw}, {"all", q.Has("all"), &d.All},
		{"binary", q.Has("binary"), &d.Binary}, {"tree", q.Has("tree"), &d.Tree},
	} {
		if !flag.given {
			continue
		}
		if *flag.value, err = strconv.ParseBool(q.Get(flag.name)); err != nil {
			return api.Invalid("use true or false", "%s=%.20q is invalid", flag.name, q.Get(flag.name))
		}
	}
	if d.Raw && (d.Do == datajson.DoDelete || d.Do == datajson.DoTransact) {
		return api.Invalid("set raw only for GET and PUT", "%s takes no parameter raw", r.Method)
	}
	listsEtcd := d.Do == datajson.DoList && datajson.IsStore(d.Space, d.Map)
	if d.Tree && !listsEtcd {
		return api.Invalid("set tree only for GET /v1/kv/etcd/keys", "this request takes no parameter tree")
	}
	d.Snapshot = q.Get("snapshot")
	if q.Has("snapshot") && d.Snapshot == "" { // as from an unset variable
		return api.Invalid("use snapshot=new, or the snapshot of the previous page", "snapshot is empty")
	}
	if text := q.Get("after_bytes"); text != "" {
		// A plus in a query arrives as a space.
		d.AfterBytes, err = base64.StdEncoding.DecodeString(strings.ReplaceAll(text, " ", "+"))
		if err != nil {
			return api.Invalid("use key_bytes of the last entry, which is base64", "after_bytes=%.20q is invalid", text)
		}
	}
	if q.Has("cut") {
		d.Cut, err = strconv.Atoi(q.Get("cut"))
		if err != nil || d.Cut < 1 || d.Do != datajson.DoList {
			return api.Invalid("set cut only for a list, to a number of bytes above 0", "cut=%.20q is invalid", q.Get("cut"))
		}
	}
	if q.Has("version") {
		n, err := strconv.ParseUint(q.Get("version"), 10, 64)
		if err != nil || d.Do != datajson.DoPut && d.Do != datajson.DoDelete {
			return api.Invalid("set version only for PUT and DELETE, to the version from a previous answer",
				"version=%.20q is invalid", q.Get("version"))
		}
		d.Version = &n
	}
	for _, name := range []string{"If-Match", "If-None-Match", "If-Unmodified-Since"} {
		if r.Header[name] != nil && d.Do != datajson.DoGet && d.Do != datajson.DoList {
			return api.Invalid("use ?version=N, with 0 if the key must not exist", "the header %s is not supported", name)
		}
	}
	return nil
}

// readTTL reads the time to live: a duration, or a number of seconds.
func (d *dataQuery) readTTL(q url.Values) error {
	if !q.Has("ttl") {
		return nil
	}
	if d.Do != datajson.DoPut {
		return api.Invalid(`set ttl only for PUT; in a transaction, give "ttl" to each put`, "this request takes no ttl")
	}
	text := q.Get("ttl")
	if strings.Trim(text, "0123456789.") == "" {
		text += "s"
	}
	ttl, err := time.ParseDuration(text)
	if err != nil || ttl <= 0 {
		return api.Invalid("use a time above 0, such as 30s or 30, or 24h for one day; omit ttl for a permanent entry",
			"ttl=%.20q is invalid", q.Get("ttl"))
	}
	d.TTL = new(datajson.SecondsOf(ttl))
	return nil
}

const manyKeysAdvice = "to delete many keys, use /v1/kv/SPACE/MAP?prefix=TEXT, or /v1/kv/SPACE[/MAP]?all=true"

// readRange reads the prefix. It refuses a delete that could take more keys than its sender expects.
func (d *dataQuery) readRange(q url.Values) error {
	if q.Get("prefix") != "" {
		d.Prefix = new(q.Get("prefix"))
	}
	many := d.Do == datajson.DoDelete && d.Key == ""
	switch {
	case q.Has("all") && !many:
		return api.Invalid("set all only for DELETE of a map or a space", "this request takes no parameter all")
	case q.Has("prefix") && !many && d.Do != datajson.DoList:
		return api.Invalid("set prefix only for GET or DELETE, on a path without a key", "this request takes no prefix")
	case !many:
		return nil
	case len(q) > 1:
		return api.Invalid(manyKeysAdvice, "a DELETE of many keys takes only one parameter")
	case !d.All && (d.Prefix == nil || d.Map == ""):
		return api.Invalid(manyKeysAdvice, "a DELETE of many keys needs all=true, or a map and a prefix that is not empty")
	}
	return nil
}
