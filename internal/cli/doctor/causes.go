// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"slices"
	"strings"
)

// mostAlike is the number of causes with one text beyond which they count as one.
const mostAlike = 3

// causes returns the faults of the paths between so many daemons, each once.
func causes(paths []Line, daemons int, format Format) (out []cause) {
	type kind struct{ text, next string }
	var kinds []kind
	by, seen := map[kind][]cause{}, map[cause]bool{}
	for _, l := range paths {
		if k := (kind{l.cause.text, l.cause.next}); l.Text != "" && !seen[l.cause] {
			if by[k] == nil {
				kinds = append(kinds, k)
			}
			by[k], seen[l.cause] = append(by[k], l.cause), true
		}
	}
	of, at := func(c *cause) *string { return &c.of }, func(c *cause) *string { return &c.at }
	for _, k := range kinds {
		list := merge(merge(by[k], of, at), at, of)
		if len(list) > mostAlike {
			list = []cause{common(by[k])}
			if format != Summary { // with several daemons on both sides, "all others" would not say which
				out = append(out, list...)
				continue
			}
		}
		for _, c := range list {
			c.of, c.at = shorten(c.of, daemons, format), shorten(c.at, daemons, format)
			out = append(out, c)
		}
	}
	return out
}

// merge joins causes with one text that differ only in one name. name returns that one, and same the other.
func merge(causes []cause, name, same func(*cause) *string) (out []cause) {
	for _, c := range causes {
		i := slices.IndexFunc(out, func(o cause) bool { return *same(&o) == *same(&c) })
		if i < 0 {
			out = append(out, c)
			continue
		}
		if out[i].from != c.from {
			out[i].from = ""
		}
		if out[i].to != c.to {
			out[i].to = ""
		}
		*name(&out[i]) += ", " + *name(&c)
	}
	return out
}

// common joins causes with one text. Not each pair of their daemons need have the fault, so it counts the pairs.
func common(causes []cause) cause {
	var of, at []string
	for _, c := range causes {
		of, at = append(of, c.of), append(at, c.at)
	}
	join := func(names []string) string {
		slices.Sort(names)
		return strings.Join(slices.Compact(names), ", ")
	}
	text := fmt.Sprintf("%s (%d pairs; -o json lists them)", causes[0].text, len(causes))
	return cause{of: join(of), at: join(at), text: text, next: causes[0].next}
}

// shorten shortens a long list of names, in a cluster of so many daemons. Each format has "all others".
func shorten(names string, daemons int, format Format) string {
	switch n := strings.Count(names, ", ") + 1; {
	case n > 4 && n == daemons && format == Summary:
		return "all daemons"
	case n > 4 && n == daemons-1:
		return "all others"
	}
	return format.list(strings.Split(names, ", "))
}
