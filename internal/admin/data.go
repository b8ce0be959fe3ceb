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
)

// Replicated data over HTTP, for programs without a client library. It needs separate rights: a token to operate the
// daemon does not give access to the data of programs.

const (
	dataPath      = "/v1/kv/"
	maxValueBytes = 1 << 20          // body of a PUT or POST
	dataTime      = 12 * time.Second // for an answer: a daemon abandons a request after ten seconds
)

// The actions of a DataRequest.
const (
	DataGet    = "get"
	DataPut    = "put"
	DataDelete = "delete"
	DataList   = "list"
	// DataTransact makes several changes, or none.
	DataTransact = "transact"
	// DataSpaces lists all spaces, and DataStatus says whether updates take effect.
	DataSpaces = "spaces"
	DataStatus = "status"
)

// DataRequest is a request for replicated data.
type DataRequest struct {
	Do              string
	Space, Map, Key string
	Value           []byte  // of DataPut and DataTransact, as the client sent it
	Version         *uint64 // put and delete: only if the key has this version
	After           string  // list: only keys after this one
	Limit           int     // list: entries
	Stale           bool    // get and list: the daemon's own copy, however old it is
	Raw             bool    // get, list and put: values keep all their bytes

	TTL    time.Duration // put: the entry ends after this time; zero: it is permanent
	Prefix string        // list and delete: only keys that begin with it; in the list of a space, only such names
	All    bool          // delete: the whole map, and without Map the whole space
	Cut    int           // list: only so many bytes of each value; zero: all

	Binary     bool   // list: also the keys of etcd's clients that are not UTF-8, or longer than 1 KiB
	AfterBytes []byte // list: such a key in place of After
}

// DataAnswer is the answer.
type DataAnswer struct {
	Outcome string // a word such as "done"
	Text    string // for users, if it is not done
	JSON    []byte // the whole answer
}

// dataErrors are the codes and statuses of outcomes other than "done".
var dataErrors = map[string]string{
	"not found": CodeNotFound, "invalid": CodeInvalid, "too large": CodeTooLarge, "conflict": CodeConflict, "wrong kind": CodeConflict, "frozen": CodeConflict,
	"full": CodeFull, "busy": CodeUnavailable, "no majority": CodeUnavailable, "unknown": CodeUnknown,
	"refused": CodeRefused,
}

func (s *Server) handleData(mux *http.ServeMux) {
	mux.HandleFunc("/v1/spaces", s.known(maxRequestBytes, func(*peer, *http.Request) *Error { return nil }, s.serveSpaces))
	for _, path := range []string{"/v1/kv/{space}", "/v1/kv/{space}/{map}", "/v1/kv/{space}/{map}/{key...}"} {
		mux.HandleFunc(path, s.known(maxValueBytes, mayUse, func(w http.ResponseWriter, r *http.Request, _ *peer) {
			d, err := dataRequest(w, r)
			if err != nil {
				if !errors.Is(err, errAnswered) {
					reply(w, nil, err)
				}
				return
			}
			// The body is read. The rest of its time limit must not end the wait for the answer.
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(dataTime + time.Second))
			ctx, cancel := context.WithTimeout(r.Context(), dataTime)
			defer cancel()
			a, err := s.daemon.Data(ctx, d)
			if err == nil && a.Outcome != "done" {
				err = &Error{Code: cmp.Or(dataErrors[a.Outcome], CodeFailed), Text: a.Text, Next: d.advice(&a)}
			}
			reply(w, rawJSON(a.JSON), err)
		}))
	}
}

// advice returns the next step after a read of a counter, which has no path of its own. Otherwise it is empty.
func (d *DataRequest) advice(a *DataAnswer) string {
	if d.Do != DataList && d.Do != DataGet || !strings.HasSuffix(a.Text, " is a counter") {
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
				reply(w, nil, Invalid("write /v1/kv/SPACE/MAP/KEY", "the name of the space or of the map is empty, or a slash"))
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
func mayUse(p *peer, r *http.Request) *Error {
	space, right, patterns := r.PathValue("space"), "read", p.rights.read
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		right, patterns = "change", p.rights.change
	}
	if fits(patterns, space) {
		return nil
	}
	return &Error{Code: CodeRefused, Text: fmt.Sprintf("the token of %q has no permission to %s the space %q", p.token, right, space),
		Next: fmt.Sprintf("to permit it, add %s=%s after the token in the daemon's token file", right, space)}
}

// errAnswered says that the request has its answer.
var errAnswered = errors.New("answered")

// dataRequest reads a request.
func dataRequest(w http.ResponseWriter, r *http.Request) (d DataRequest, err error) {
	d = DataRequest{Do: DataList, Space: r.PathValue("space"), Map: r.PathValue("map"), Key: r.PathValue("key")}
	switch {
	case d.Map == "" && r.Method == http.MethodPost:
		d.Do = DataTransact
	case d.Key == "" && r.Method == http.MethodDelete:
		if !r.URL.Query().Has("prefix") && !r.URL.Query().Has("all") {
			w.Header().Set("Allow", http.MethodGet)
			return d, &Error{Code: CodeMethod, Text: "the path has no key", Next: manyKeysAdvice}
		}
		d.Do = DataDelete
	case d.Key == "":
		if !methodIs(w, r, http.MethodGet) {
			return d, errAnswered
		}
		d.After = r.URL.Query().Get("after")
		if d.Limit, err = pageLimit(r); err != nil {
			return d, err
		}
	default:
		switch r.Method {
		case http.MethodPut:
			d.Do = DataPut
		case http.MethodDelete:
			d.Do = DataDelete
		case http.MethodGet, http.MethodHead:
			d.Do = DataGet
		default:
			w.Header().Set("Allow", "GET, PUT, DELETE")
			return d, &Error{Code: CodeMethod, Text: fmt.Sprintf("this path does not support %.20s", r.Method), Next: "use GET, PUT or DELETE"}
		}
	}
	if err := cmp.Or(d.readOptions(r), d.readTTL(r.URL.Query()), d.readRange(r.URL.Query())); err != nil {
		return d, err
	}
	if d.Do == DataPut || d.Do == DataTransact {
		d.Value, err = io.ReadAll(r.Body)
		if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
			return d, &Error{Code: CodeTooLarge, Text: fmt.Sprintf("the body of the request is larger than %d bytes", large.Limit)}
		}
	}
	if d.Do == DataPut {
		if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind == "application/json" && err == nil && !json.Valid(d.Value) {
			return d, Invalid("correct the value, or omit this Content-Type to store it as a string", "the value is not JSON, although its Content-Type says so")
		}
	}
	return d, err
}

// readOptions reads the options and the condition of a request.
func (d *DataRequest) readOptions(r *http.Request) (err error) {
	q := r.URL.Query()
	for _, flag := range []struct {
		name  string
		given bool
		value *bool
	}{
		{"stale", q.Get("stale") != "", &d.Stale}, {"raw", q.Has("raw"), &d.Raw}, {"all", q.Has("all"), &d.All},
		{"binary", q.Has("binary"), &d.Binary},
	} {
		if !flag.given {
			continue
		}
		if *flag.value, err = strconv.ParseBool(q.Get(flag.name)); err != nil {
			return Invalid("use true or false", "%s=%.20q is invalid", flag.name, q.Get(flag.name))
		}
	}
	if d.Raw && (d.Do == DataDelete || d.Do == DataTransact) {
		return Invalid("set raw only for GET and PUT", "%s takes no parameter raw", r.Method)
	}
	if text := q.Get("after_bytes"); text != "" {
		// A plus in a query arrives as a space.
		d.AfterBytes, err = base64.StdEncoding.DecodeString(strings.ReplaceAll(text, " ", "+"))
		if err != nil {
			return Invalid("use key_bytes of the last entry, which is base64", "after_bytes=%.20q is invalid", text)
		}
	}
	if q.Has("cut") {
		if d.Cut, err = strconv.Atoi(q.Get("cut")); err != nil || d.Cut < 1 || d.Do != DataList {
			return Invalid("set cut only for a list, to a number of bytes above 0", "cut=%.20q is invalid", q.Get("cut"))
		}
	}
	if q.Has("version") {
		n, err := strconv.ParseUint(q.Get("version"), 10, 64)
		if err != nil || d.Do != DataPut && d.Do != DataDelete {
			return Invalid("set version only for PUT and DELETE, to the version from a previous answer",
				"version=%.20q is invalid", q.Get("version"))
		}
		d.Version = &n
	}
	for _, name := range []string{"If-Match", "If-None-Match", "If-Unmodified-Since"} {
		if r.Header[name] != nil && d.Do != DataGet && d.Do != DataList {
			return Invalid("use ?version=N, with 0 if the key must not exist", "the header %s is not supported", name)
		}
	}
	return nil
}

// readTTL reads the time to live: a duration, or a number of seconds.
func (d *DataRequest) readTTL(q url.Values) (err error) {
	if !q.Has("ttl") {
		return nil
	}
	if d.Do != DataPut {
		return Invalid(`set ttl only for PUT; in a transaction, give "ttl" to each put`, "this request takes no ttl")
	}
	text := q.Get("ttl")
	if strings.Trim(text, "0123456789.") == "" {
		text += "s"
	}
	d.TTL, err = time.ParseDuration(text)
	if err != nil || d.TTL <= 0 {
		return Invalid("use a time above 0, such as 30s or 30, or 24h for one day; omit ttl for a permanent entry",
			"ttl=%.20q is invalid", q.Get("ttl"))
	}
	return nil
}

const manyKeysAdvice = "to delete many keys, use /v1/kv/SPACE/MAP?prefix=TEXT, or /v1/kv/SPACE[/MAP]?all=true"

// readRange reads the prefix. It refuses a delete that could take more keys than its sender expects.
func (d *DataRequest) readRange(q url.Values) error {
	d.Prefix = q.Get("prefix")
	many := d.Do == DataDelete && d.Key == ""
	switch {
	case q.Has("all") && !many:
		return Invalid("set all only for DELETE of a map or a space", "this request takes no parameter all")
	case q.Has("prefix") && !many && d.Do != DataList:
		return Invalid("set prefix only for GET or DELETE, on a path without a key", "this request takes no prefix")
	case !many:
		return nil
	case len(q) > 1:
		return Invalid(manyKeysAdvice, "a DELETE of many keys takes only one parameter")
	case !d.All && (d.Prefix == "" || d.Map == ""):
		return Invalid(manyKeysAdvice, "a DELETE of many keys needs all=true, or a map and a prefix that is not empty")
	}
	return nil
}
