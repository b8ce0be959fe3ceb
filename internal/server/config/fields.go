// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

const (
	// maxWindow is the largest number that Spread can read. The ring reduces what its own buffers cannot hold.
	maxWindow = 999_999
	// minPacket is the smallest limit for datagrams that a ring accepts.
	minPacket = 512
	// maxTimer bounds timers. More than an hour is a typing mistake.
	maxTimer = time.Hour
	// minClientTimeout is the shortest time for which the system can wait: it counts in seconds.
	minClientTimeout = 5 * time.Second
	// leastQueue and mostQueue bound the memory for clients. Two large messages of Spread's clients need leastQueue.
	leastQueue, mostQueue = "256KiB", "1024GiB"
	// maxUserName is the length of user and group names in Spread.
	maxUserName = 32
	// maxPath bounds file names: the longest path of the supported systems.
	maxPath = 4096
)

// field connects a setting with its place in a Config: it reads, checks and shows the value.
type field struct {
	example string // a value in a file; empty: the directive takes none
	alone   bool   // the directive may stand without a value
	list    bool   // a flag or variable takes several values, separated by commas
	// phrase, if not nil, reports whether several words on a line of a file are one value, such as "5 min".
	phrase func(string) bool
	set    func(*given)
	show   func(isSet bool) string // empty: the default; nil: the report leaves the setting out
}

// given is a value as written in a file, a flag or a variable.
type given struct {
	key    string   // of the setting. A setting that is another name for one changes it
	words  []string // one, unless the setting is a list
	inFile bool     // a file has its own units
	// report takes a problem with one of words, or with all if word is negative.
	report func(word int, s Severity, hint, text string)
}

func (g *given) refuse(hint, format string, args ...any) {
	g.report(-1, Error, hint, fmt.Sprintf(format, args...))
}

// number reads a number from low to high.
func (g *given) number(low, high int) (n int, ok bool) {
	word := g.words[0]
	n, err := strconv.Atoi(word)
	switch {
	case errors.Is(err, strconv.ErrSyntax) || g.inFile && word[0] == '+':
		g.refuse(fmt.Sprintf("write digits only, %d to %d", low, high), "%s is not a number", shown(word))
	case err != nil || n < low || n > high:
		g.refuse(fmt.Sprintf("choose %d to %d", low, high), "%s = %s is out of range", g.key, shown(word))
	default:
		return n, true
	}
	return 0, false
}

// choose reads one of words, in any case, and returns its index, or -1.
func (g *given) choose(words []string) int {
	i := slices.IndexFunc(words, func(w string) bool { return strings.EqualFold(w, g.words[0]) })
	if i < 0 {
		hint := didYouMean(g.words[0], words, "write one of "+strings.Join(words, ", "))
		g.refuse(hint, "%s is not a valid value for %s", shown(g.words[0]), g.key)
	}
	return i
}

func number(p *int, low, high int) field {
	return field{
		example: "<number>",
		set: func(g *given) {
			if n, ok := g.number(low, high); ok {
				*p = n
			}
		},
		show: func(isSet bool) string {
			if isSet {
				return strconv.Itoa(*p)
			}
			return orEmpty(*p)
		},
	}
}

// orEmpty is the text of a value that is set, and empty for zero.
func orEmpty[T comparable](v T) string {
	if v == *new(T) {
		return ""
	}
	return fmt.Sprint(v)
}

const millisecondsExample = "<milliseconds>"

// duration is a time from least to maxTimer, with its unit. In a file, a number without one means milliseconds.
func duration(p *time.Duration, least time.Duration) field { return durationUpTo(p, least, maxTimer) }

func durationUpTo(p *time.Duration, least, most time.Duration) field {
	return field{
		example: millisecondsExample,
		phrase:  accepts(parseDuration),
		set: func(g *given) {
			d, ok := parseDuration(g.words[0])
			switch {
			case g.inFile && !strings.ContainsFunc(g.words[0], unicode.IsLetter):
				if n, ok := g.number(int(least.Milliseconds()), int(most.Milliseconds())); ok {
					*p = time.Duration(n) * time.Millisecond
				}
			case !ok:
				g.refuse("write 500ms or 1.5s", "%s is not a duration", shown(g.words[0]))
			case d < least || d > most:
				g.refuse(fmt.Sprintf("choose %v to %v", least, most), "%v is out of range", d)
			default:
				*p = d
			}
		},
		show: func(bool) string { return orEmpty(*p) },
	}
}

// accepts makes the phrase of a field from its parser.
func accepts[T any](parse func(string) (T, bool)) func(string) bool {
	return func(s string) bool {
		_, ok := parse(s)
		return ok
	}
}

// size is a number of bytes from low to high, with an optional unit.
func size(p *int64, low, high string) field {
	return field{
		example: `"` + high + `"`,
		phrase:  accepts(parseBytes),
		set: func(g *given) {
			least, _ := parseBytes(low)
			most, _ := parseBytes(high)
			n, ok := parseBytes(g.words[0])
			switch {
			case !ok:
				g.refuse("write 8388608 or 8MiB", "%s is not a number of bytes", shown(g.words[0]))
			case n < least || n > most:
				g.refuse(fmt.Sprintf("choose %s to %s", low, high), "%s is out of range", shown(g.words[0]))
			default:
				*p = n
			}
		},
		show: func(bool) string { return orEmpty(*p) },
	}
}

func boolean(p *bool) field {
	return field{
		example: "true",
		set: func(g *given) {
			hint := "write true, yes, false or no"
			switch word := strings.ToLower(g.words[0]); {
			case word == "true" || word == "yes" || word == "on" && !g.inFile:
				*p = true
				return
			case word == "false" || word == "no" || word == "off" && !g.inFile:
				*p = false
				return
			case word == "1" || word == "on":
				hint = "write true"
			case word == "0" || word == "off":
				hint = "write false"
			}
			g.refuse(hint, "%s is not a valid value for %s", shown(g.words[0]), g.key)
		},
		show: func(isSet bool) string {
			if !isSet && !*p {
				return ""
			}
			return fmt.Sprint(*p)
		},
	}
}

// word is one of words.
func word(p *string, words ...string) field {
	return field{
		example: words[0],
		set: func(g *given) {
			if i := g.choose(words); i >= 0 {
				*p = words[i]
			}
		},
		show: func(bool) string { return *p },
	}
}

// choice is one of the values of an enumeration. words are their names, in its order.
func choice[T ~uint8](p *T, words ...string) field {
	return field{
		example: words[0],
		set: func(g *given) {
			if i := g.choose(words); i >= 0 {
				*p = T(i)
			}
		},
		show: func(isSet bool) string {
			if !isSet {
				return ""
			}
			return words[*p]
		},
	}
}

func path(p *string) field { return text(p, checkPath) }

// text is any text that check accepts.
func text(p *string, check func(string) error) field {
	return field{
		example: `"..."`,
		set: func(g *given) {
			if err := check(g.words[0]); err != nil {
				g.refuse("", "%v", err)
				return
			}
			if g.inFile && !utf8.ValidString(g.words[0]) {
				g.report(-1, Warning, "save the file as UTF-8, unless the value must have these bytes",
					fmt.Sprintf("the value of %s is not UTF-8; the daemon uses it unchanged", g.key))
			}
			*p = g.words[0]
		},
		show: func(bool) string { return *p },
	}
}

// list is several values that set accepts or refuses together. Spaces separate them too, as "config show" prints them.
// show may be nil.
func list(example string, set func([]string) error, show func() []string) field {
	f := field{example: example, list: true, set: func(g *given) {
		hint := ""
		if g.inFile {
			hint = "write " + g.key + " = " + example
		}
		words, err := splitWords(g.words, g.inFile)
		if err == nil {
			err = set(words)
		}
		if err != nil {
			g.refuse(hint, "%v", err)
		}
	}}
	f.phrase = func(s string) bool { return !strings.Contains(s, ",") }
	if show != nil {
		f.show = func(bool) string { return strings.Join(show(), " ") }
	}
	return f
}

// splitWords splits the items of a flag or a variable at spaces. An unmatched brace comes from a pattern that no shell
// has expanded, such as db{1,2,3}.
func splitWords(items []string, inFile bool) (words []string, err error) {
	if inFile {
		return items, nil
	}
	for _, item := range items {
		if item == "" {
			words = append(words, item) // the setting refuses it
		}
		words = append(words, strings.Fields(item)...)
	}
	for _, w := range words {
		if strings.Count(w, "{") != strings.Count(w, "}") {
			return nil, fmt.Errorf("%s has an unmatched brace; write each item in full, with commas between them",
				shown(w))
		}
	}
	return words, nil
}

// socketPaths is a list of paths. These may contain spaces, so a space separates them only before an absolute path.
func socketPaths(c *Config) field {
	f := list("", nil, func() []string { return orNone(c.Local.UnixSockets, "none") })
	f.set = func(g *given) {
		paths := strings.Split(strings.ReplaceAll(strings.Join(g.words, ","), " /", ",/"), ",")
		err := c.setUnixSockets(paths)
		if err != nil {
			g.refuse("", "%v", err)
		}
	}
	return f
}

// ignored is a setting that the daemon checks and does not use.
func ignored(f field) field {
	f.show = nil
	return f
}

// identity is a user or group of the system. A file may have a name that the system cannot have, because a daemon uses
// it only if root starts the daemon.
func identity(p *string) field {
	f := text(p, checkIdentity)
	f.set = func(g *given) {
		check := checkIdentity
		if g.inFile {
			check = func(s string) error { return checkIdentity(strings.NewReplacer(" ", "_", ":", "_").Replace(s)) }
		}
		text(p, check).set(g)
	}
	return f
}

func ipVersion(p *int) field {
	return field{
		example: "IPv4",
		set: func(g *given) {
			if i := g.choose([]string{"IPv4", "IPv6"}); i >= 0 {
				*p = 4 + 2*i
			}
		},
		show: func(bool) string {
			if *p == 0 {
				return ""
			}
			return fmt.Sprintf("IPv%d", *p)
		},
	}
}

// wideArea is the timer profile in files for version 5 of Spread.
func wideArea(p *Profile) field {
	return ignored(field{example: "true", set: func(g *given) {
		wide := false
		boolean(&wide).set(g)
		g.key = "TimerProfile"
		if *p = ProfileLAN; wide {
			*p = ProfileWAN
		}
	}})
}

// ringVariant has no value as long as it depends on host names, or on the members' releases.
func ringVariant(c *Config) field {
	f := boolean(&c.Ring.Accelerated)
	show := f.show
	f.show = func(isSet bool) string {
		unknown := !c.Resolved() && !c.sought || len(c.Daemons) == 0
		if c.AutoVariant() && (unknown || !c.Ring.Accelerated) {
			return ""
		}
		return show(isSet)
	}
	return f
}

func messageLimit(p *int) field {
	f := number(p, 0, math.MaxInt32)
	set, show := f.set, f.show
	const noLimit = "no limit"
	f.phrase = func(s string) bool { return s == noLimit }
	f.set = func(g *given) {
		if g.words[0] == noLimit {
			*p = 0
			return
		}
		if set(g); g.inFile && g.words[0] == "0" {
			g.report(-1, Warning, "remove the line, or set the maximum number of messages in a client's queue",
				"MaxSessionMessages = 0 means no limit, but the Spread toolkit then closes every session")
		}
	}
	f.show = func(isSet bool) string {
		if isSet && *p == 0 {
			return noLimit
		}
		return show(isSet)
	}
	return f
}

var eventTypes = []string{"ACM", "CONFIGURATION", "DATA_LINK", "DEBUG", "EVENTS", "EXIT", "FLOW_CONTROL", "GROUPS",
	"MEMBERSHIP", "MEMORY", "NETWORK", "PRINT", "PROTOCOL", "SECURITY", "SESSION", "SKIPLIST", "STATUS"}

// eventFlags applies the words from left to right to an empty set. !X removes X.
func eventFlags(p *[]string) field {
	return field{
		example: "{ ACM }",
		set: func(g *given) {
			on := make(map[string]bool)
			remove := false
			for i, word := range g.words {
				switch {
				case word == "!" && (i+1 == len(g.words) || g.words[i+1] == "!"):
					g.report(i, Error, "write an event type after !, as in !EXIT", "the event type after ! is missing")
					continue
				case word == "!":
					remove = true
					continue
				case word == "ALL" || word == "NONE":
					for _, e := range eventTypes {
						on[e] = (word == "ALL") != remove
					}
				case slices.Contains(eventTypes, word):
					on[word] = !remove
				default:
					hint := "write event types such as " + strings.Join(eventTypes[:3], ", ") + ", or ALL, NONE"
					g.report(i, Error, didYouMean(word, append([]string{"ALL", "NONE"}, eventTypes...), hint),
						"unknown event type "+shown(word))
				}
				remove = false
			}
			*p = slices.DeleteFunc(slices.Clone(eventTypes), func(e string) bool { return !on[e] })
		},
		show: func(bool) string { return strings.Join(orNone(*p, "NONE"), " ") },
	}
}

// orNone stands for a list that is empty but not nil.
func orNone(list []string, none string) []string {
	if list != nil && len(list) == 0 {
		return []string{none}
	}
	return list
}

// logLevel takes the words of log/slog from flags and variables, beside those of a file.
func logLevel(p *string) field {
	f := word(p, "CRITICAL", "ERROR", "FATAL", "INFO", "WARNING", "pDEBUG")
	inFile := f.set
	f.set = func(g *given) {
		if g.inFile || slices.Contains([]string{"pDEBUG", "CRITICAL", "FATAL"}, g.words[0]) {
			inFile(g)
		} else if i := g.choose([]string{"debug", "info", "warn", "error", "warning"}); i >= 0 {
			*p = []string{"pDEBUG", "INFO", "WARNING", "ERROR", "WARNING"}[i]
		}
	}
	return f
}

func timeStamp(l *Log) field {
	f := path(&l.TimeFormat)
	f.alone = true
	format := f.set
	f.set = func(g *given) {
		l.TimeStamp, l.TimeFormat = true, ""
		if len(g.words) > 0 {
			format(g)
		}
	}
	f.show = func(bool) string {
		if l.TimeStamp && l.TimeFormat == "" {
			return "yes"
		}
		return l.TimeFormat
	}
	return f
}

func preciseTimeStamp(l *Log) field {
	f := boolean(&l.Precise)
	f.alone = true
	set := f.set
	f.set = func(g *given) {
		l.Precise = true
		if len(g.words) > 0 {
			set(g)
		}
		l.TimeStamp = l.TimeStamp || l.Precise
	}
	return f
}

func texts[T fmt.Stringer](list []T) (out []string) {
	for _, v := range list {
		out = append(out, v.String())
	}
	return out
}
