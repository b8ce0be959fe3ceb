// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"
)

func TestUnits(t *testing.T) {
	for text, want := range map[string]int64{
		"1572864": 3 << 19, "1.5MiB": 3 << 19, "1.5 MiB": 3 << 19, "512Mi": 512 << 20,
		"010 KiB": 10 << 10, ".5Gi": 1 << 29,
		"0.1KiB": 102, "99999999999999999999GiB": math.MaxInt64, "1.5": 0, "8MB": 0, "MiB": 0, "1 2MiB": 0, "1e3": 0,
	} {
		if got, ok := parseBytes(text); got != want || ok != (want != 0) {
			t.Errorf("%s: %d bytes, %t; want %d", text, got, ok, want)
		}
	}
	for text, want := range map[string]time.Duration{
		"5 min": 5 * time.Minute, "2m0s": 2 * time.Minute, "1 h 30 min": 90 * time.Minute, "7 days": 168 * time.Hour,
		"20.833ms": 20833 * time.Microsecond, "9999999h9999999h": math.MaxInt64, "5": 0, "5 5s": 0, "1m30": 0, "s": 0,
	} {
		if got, ok := parseDuration(text); got != want || ok != (want != 0) {
			t.Errorf("%s: %v, %t; want %v", text, got, ok, want)
		}
	}
}

// Each positive duration of Go keeps its meaning, and each value can be read as it is printed.
func FuzzUnits(f *testing.F) {
	for _, s := range []string{"1.5 MiB", "2m0s", "5 min", "+.5h1.µs", "1.2.3s"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		d, ok := parseDuration(s)
		want, err := time.ParseDuration(s)
		rounding := time.Duration(len(s)) // Go computes fractions in floating point
		if err == nil && want > 0 && (d-want).Abs() > rounding {
			t.Errorf("%q is %v, want %v", s, d, want)
		}
		if again, _ := parseDuration(d.String()); ok && again != d {
			t.Errorf("%q is %v, and then %v", s, d, again)
		}
		n, ok := parseBytes(s)
		if again, _ := parseBytes(fmt.Sprint(n)); ok && again != n {
			t.Errorf("%q is %d, and then %d", s, n, again)
		}
	})
}

// shownValue sets a setting in one of its forms, and returns what "config show" prints for it. ok is false if the
// setting refuses the text. It does not judge the relations between settings.
func shownValue(t *testing.T, s Setting, form, text string) (shown string, ok bool) {
	var c Config
	switch form {
	case "file":
		c, _ = Parse("f", []byte("Spread_Segment unicast { a 10.0.0.1\n b 10.0.0.2 }\n"+s.Directive+" = "+text+"\n"))
	case "flag":
		c, _ = Assemble(nil, flags(t, "--"+s.Flag+"="+text), env(nil), func() (string, error) { return "a", nil })
	case "variable":
		hostName := func() (string, error) { return "a", nil }
		c, _ = Assemble(nil, nil, env(map[string]string{s.Variable(): text}), hostName)
	}
	return s.field(&c).show(true), c.origins[s.key()].Kind >= FromFile
}

// If one form of a setting takes a value, all its forms take the text that "config show" then prints. They also take
// the default in the manual, if that is a number.
func TestShownValuesAreAccepted(t *testing.T) {
	samples := strings.Split("120000|2m0s|5 min|1.5 MiB|512Mi|1000|0|true|false|0660|{ a b }|{ ACM PRINT }|{ NONE }|"+
		`/a /b c|none|IP PWORD|debug|FATAL|IPv6|majority|disk|auto|close|DENY|optional|tcp`, "|")
	addresses := []string{"10.0.0.1:1,10.0.0.2:2", "10.0.0.1:1 10.0.0.2:2", "http://h:1"}
	byValue := map[string][]string{"HOST:PORT": addresses, "ADDRESS[:PORT]": append(addresses, "10.0.0.1:1"),
		"URL":            addresses,
		"NAME=HOST:PORT": {"a=h:1,b=h:2"}}
	for _, s := range settings {
		if s.field == nil || s.field(new(Config)).show == nil {
			continue
		}
		var forms []string
		if s.Directive != "" {
			forms = append(forms, "file")
		}
		if s.Flag != "" {
			forms = append(forms, "flag", "variable")
		}
		f := s.field(new(Config))
		isText := f.example == `"..."` && !f.list // a file needs quotes around spaces
		shown := map[string]string{}              // by the text that must give it
		for _, form := range forms {
			for _, sample := range append(byValue[s.Value], samples...) {
				value, ok := shownValue(t, s, form, sample)
				if ok && (!isText || !strings.ContainsAny(sample, `{ ="`)) {
					shown[value] = value
				}
			}
		}
		if len(shown) == 0 {
			t.Errorf("no sample fits %s", s.key())
		}
		number, _, _ := strings.Cut(strings.ReplaceAll(s.Default, ";", ","), ",")
		if strings.IndexAny(number, "0123456789") == 0 {
			shown[number], _ = shownValue(t, s, forms[0], number)
		}
		for text, want := range shown {
			for _, form := range forms {
				if got, ok := shownValue(t, s, form, text); !ok || got != want {
					t.Errorf("%s as %s: %q gives %q, accepted: %t", s.key(), form, text, got, ok)
				}
			}
		}
	}
}

func TestBracesInVariables(t *testing.T) {
	s, _ := settingOf("DataVoters")
	for text, want := range map[string]string{
		"{a,b,c}": "a b c", "{ a b c }": "a b c", "a, b c": "a b c",
		"db{1,2,3}": "", "{a,b": "", "{a},{b}": "", "{}": "",
	} {
		if got, _ := shownValue(t, s, "variable", text); got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}
