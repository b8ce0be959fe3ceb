// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"evensong/internal/admin/api"
)

// parameters lists the query parameters of each path, by its beginning. Other paths below /v1 take none.
var parameters = map[string][]string{
	"/readyz":        {"data", "first", "machines"},
	"/v1/all/events": {"about", "after", "group", "limit"},
	"/v1/events":     {"about", "after", "group", "limit"},
	"/v1/groups":     {"after", "limit", "prefix"},
	"/v1/groups/{$}": {"name"},
	"/v1/sessions":   {"after", "limit"},
	"/v1/spaces":     {"after", "limit"},
	dataPath: {
		"after", "after_bytes", "all", "binary", "cut", "limit", "prefix", "raw", "snapshot", "stale", "tree", "ttl",
		"version",
	},
}

// checkQuery refuses a query with a part that the daemon would ignore: a mistyped condition must not pass.
func checkQuery(r *http.Request) *api.Error {
	var known []string
	for path, names := range parameters {
		if strings.HasPrefix(r.URL.Path, path) {
			known = names
		}
	}
	if names, ok := parameters[r.Pattern]; ok {
		known = names
	}
	passedOn := strings.HasPrefix(r.URL.Path, "/v1/all/") || strings.HasPrefix(r.URL.Path, "/v1/daemons/")
	if known == nil && (passedOn || !strings.HasPrefix(r.Pattern, "/v1/")) {
		return nil // the other daemon, Prometheus or the profiler reads the query, or the path is unknown
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return api.Invalid("separate parameters by &, and write % as %25", "the query is invalid: %v", err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		switch {
		case known == nil:
			return api.Invalid("remove the query", "this path takes no parameter %.40q", name)
		case !slices.Contains(known, name):
			return api.Invalid("use "+strings.Join(known, ", "), "this path takes no parameter %.40q", name)
		case len(query[name]) > 1:
			return api.Invalid("set it once", "the query repeats the parameter %s", name)
		}
	}
	return nil
}
