// SPDX-License-Identifier: Apache-2.0

package scrape

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/prometheus/common/expfmt"
)

// mostScrapes bounds the concurrent scrapes of a handler, which may need no login. Further ones get status 503.
const mostScrapes = 4

// A Handler answers scrapes in the format that the client accepts. Parameters "name[]" select families.
type Handler struct {
	Collect  func(context.Context, Set) error // an error becomes status 500
	Compress bool                             // offer gzip

	running atomic.Int32
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	running := h.running.Add(1)
	defer h.running.Add(-1)
	if running > mostScrapes {
		text := fmt.Sprintf("%d scrapes are under way; try again later", mostScrapes)
		http.Error(w, text, http.StatusServiceUnavailable)
		return
	}
	set := Set{}
	err := h.Collect(r.Context(), set)
	if err != nil {
		http.Error(w, "collect the metrics: "+err.Error(), http.StatusInternalServerError)
		return
	}
	format := expfmt.NegotiateAccept(r.Header, expfmt.DefaultAcceptedFormats()...)
	w.Header().Set("Content-Type", string(format))
	w.Header().Add("Vary", "Accept")
	w.Header().Add("Vary", "Accept-Encoding")
	out := io.Writer(w)
	if h.Compress && prefersGzip(strings.Join(r.Header.Values("Accept-Encoding"), ",")) {
		w.Header().Set("Content-Encoding", "gzip")
		packer := gzip.NewWriter(w)
		defer func() { _ = packer.Close() }()
		out = packer
	}
	encoder := expfmt.NewEncoder(out, format)
	selected := r.URL.Query()["name[]"]
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if selected != nil && !slices.Contains(selected, name) {
			continue
		}
		err = encoder.Encode(set[name])
		if err != nil {
			return // the client has left
		}
	}
}

// prefersGzip reports whether a header Accept-Encoding gives gzip more weight than an uncompressed answer.
func prefersGzip(header string) bool {
	weights := map[string]float64{}
	for offer := range strings.SplitSeq(strings.ReplaceAll(header, " ", ""), ",") {
		coding, weight, hasWeight := strings.Cut(offer, ";q=")
		weights[coding] = 1
		if hasWeight {
			weights[coding], _ = strconv.ParseFloat(weight, 64) // an invalid weight counts as zero
		}
	}
	return weights["gzip"] > max(weights["identity"], weights["*"], 0)
}
