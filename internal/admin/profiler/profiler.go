// SPDX-License-Identifier: Apache-2.0

// Package profiler serves the profiles of the Go runtime to "go tool pprof" and "go tool trace". It has the paths and
// parameters of net/http/pprof, whose import would publish them on the default mux of the process.
package profiler

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"html"
	"io"
	"math"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"evensong/internal/shared/jitter"

	"github.com/google/pprof/profile"
)

const plainText = "text/plain; charset=utf-8"

// DefaultTime is the duration of a CPU profile without the parameter "seconds". No other default is longer.
const DefaultTime = 30 * time.Second

// Seconds returns the parameter "seconds", or zero if it is no number. The caller of a handler must bound it.
func Seconds(r *http.Request) float64 {
	seconds, _ := strconv.ParseFloat(r.URL.Query().Get("seconds"), 64)
	if math.IsNaN(seconds) {
		return 0
	}
	return seconds
}

// Duration is Seconds as a duration.
func Duration(r *http.Request) time.Duration { return time.Duration(Seconds(r) * float64(time.Second)) }

// CommandLine answers with the arguments of the process, with zero bytes between them.
func CommandLine(w http.ResponseWriter, _ *http.Request) {
	setType(w, plainText)
	fmt.Fprint(w, strings.Join(os.Args, "\x00"))
}

// Symbols names the functions at the addresses in the query, which has plus signs between them.
func Symbols(w http.ResponseWriter, r *http.Request) {
	setType(w, plainText)
	fmt.Fprintln(w, "num_symbols: 1") // any number above zero says that the program has symbols
	for word := range strings.SplitSeq(r.URL.RawQuery, "+") {
		address, _ := strconv.ParseUint(word, 0, 64)
		f := runtime.FuncForPC(uintptr(address))
		if f != nil {
			fmt.Fprintf(w, "%#x %s\n", address, f.Name())
		}
	}
}

// CPU records a CPU profile.
func CPU(w http.ResponseWriter, r *http.Request) {
	setFile(w, "profile")
	record(r.Context(), w, cmp.Or(Duration(r), DefaultTime), pprof.StartCPUProfile, pprof.StopCPUProfile)
}

// Trace records an execution trace.
func Trace(w http.ResponseWriter, r *http.Request) {
	setFile(w, "trace")
	record(r.Context(), w, cmp.Or(Duration(r), time.Second), trace.Start, trace.Stop)
}

func record(ctx context.Context, w http.ResponseWriter, d time.Duration, start func(io.Writer) error, stop func()) {
	err := start(w)
	if err != nil {
		fail(w, http.StatusInternalServerError, err.Error())
		return
	}
	defer stop()
	jitter.Sleep(ctx, d)
}

// Named answers with the profile that the path names, such as the heap. Without a name, it lists the profiles.
func Named(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/debug/pprof/")
	p := pprof.Lookup(name)
	query := r.URL.Query()
	debug, _ := strconv.Atoi(query.Get("debug"))
	gc, _ := strconv.Atoi(query.Get("gc"))
	isDelta := query.Get("seconds") != ""
	switch {
	case name == "":
		list(w)
	case p == nil:
		fail(w, http.StatusNotFound, "unknown profile")
	case isDelta && (debug != 0 || Duration(r) <= 0):
		fail(w, http.StatusBadRequest, "set seconds to a number above 0, and do not combine it with debug")
	case isDelta:
		serveDelta(w, r, p)
	default:
		if name == "heap" && gc > 0 {
			runtime.GC()
		}
		if debug == 0 {
			setFile(w, name)
		} else {
			setType(w, plainText)
		}
		_ = p.WriteTo(w, debug) // it fails if the client has left
	}
}

// list writes a page with relative links, which also work under a prefix.
func list(w http.ResponseWriter) {
	setType(w, "text/html; charset=utf-8")
	fmt.Fprintln(w, "<!doctype html><title>/debug/pprof/</title><h1>Profiles</h1><ul>")
	link := func(target, text string) {
		fmt.Fprintf(w, "<li><a href=\"./%s\">%s</a>\n", html.EscapeString(target), html.EscapeString(text))
	}
	for _, p := range pprof.Profiles() {
		link(url.PathEscape(p.Name())+"?debug=1", fmt.Sprintf("%s (%d)", p.Name(), p.Count()))
	}
	for _, target := range []string{"goroutine?debug=2", "cmdline", "symbol", "profile", "trace"} {
		link(target, target)
	}
	fmt.Fprintln(w, "</ul>")
}

func serveDelta(w http.ResponseWriter, r *http.Request, p *pprof.Profile) {
	change, err := delta(r.Context(), p, Duration(r))
	if err != nil {
		fail(w, http.StatusInternalServerError, err.Error())
		return
	}
	setFile(w, p.Name()+"-delta")
	_ = change.Write(w) // it fails if the client has left
}

// delta returns the change of a profile during d.
func delta(ctx context.Context, p *pprof.Profile, d time.Duration) (*profile.Profile, error) {
	before, err := read(p)
	if err != nil {
		return nil, err
	}
	jitter.Sleep(ctx, d)
	after, err := read(p)
	err = cmp.Or(err, ctx.Err())
	if err != nil {
		return nil, err
	}
	before.Scale(-1)
	change, err := profile.Merge([]*profile.Profile{before, after})
	if err != nil {
		return nil, err
	}
	change.TimeNanos = after.TimeNanos
	change.DurationNanos = after.TimeNanos - before.TimeNanos
	return change, nil
}

func read(p *pprof.Profile) (*profile.Profile, error) {
	var b bytes.Buffer
	err := p.WriteTo(&b, 0)
	if err != nil {
		return nil, err
	}
	return profile.Parse(&b)
}

func setType(w http.ResponseWriter, kind string) {
	w.Header().Set("Content-Type", kind)
	w.Header().Set("X-Content-Type-Options", "nosniff")
}

func setFile(w http.ResponseWriter, name string) {
	setType(w, "application/octet-stream")
	w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", name))
}

func fail(w http.ResponseWriter, status int, text string) {
	w.Header().Del("Content-Disposition")
	w.Header().Set("X-Go-Pprof", "1") // "go tool pprof" then shows the text
	http.Error(w, text, status)
}
