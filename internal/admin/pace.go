// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"sync"

	"evensong/internal/admin/api"
)

// Each answer of another daemon passes the ring, so all daemons receive it. A status also lists all daemons. A request
// to all daemons therefore costs the cube of their number. Two rules keep it from delaying the token: few daemons
// answer at a time, and they compress long answers.

// compressFrom is the length from which an answer for another daemon is compressed, in bytes.
const compressFrom = 6 << 10

// atOnce returns the number of daemons that get a request at the same time. Beyond 64 daemons, the token needs more of
// the processors, and each request causes more datagrams.
func atOnce(n int) int { return max(1, min(api.AtOnce, api.AtOnce*64*64/max(1, n*n))) }

// Each calls ask for the numbers of n daemons, a few at a time, and waits for all calls.
func Each(n int, ask func(i int)) {
	var all sync.WaitGroup
	slots := make(chan struct{}, atOnce(n))
	for i := range n {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			ask(i)
		})
	}
	all.Wait()
}

// Turns returns how many times as long as one request Each can take for n daemons.
func Turns(n int) int { return max(1, (n+atOnce(n)-1)/atOnce(n)) }

// compress compresses a long answer if the request permits it.
func (a *result) compress(r *http.Request) {
	if a.body.Len() < compressFrom || r.Header.Get("Accept-Encoding") != "gzip" {
		return
	}
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(a.body.Bytes()) // writes to memory do not fail
	_ = w.Close()
	a.body = b
	a.header.Set("Content-Encoding", "gzip")
}

// readResult reads the answer of another daemon, which may be compressed.
func readResult(h *http.Response) (*result, error) {
	a, body := &result{status: h.StatusCode, header: h.Header}, io.Reader(h.Body)
	if h.Header.Get("Content-Encoding") == "gzip" {
		var err error
		if body, err = gzip.NewReader(body); err != nil {
			return nil, err
		}
	}
	_, err := io.Copy(a, body) // it fails beyond MaxRingAnswer
	return a, err
}
