// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/shared/textfile"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testtext"
)

const (
	savedSegment = "Spread_Segment 10.1.1.255 {\n alpha 10.1.1.3%s\n}\n"
	savedKey     = "b97a1c5ed4c97977b9a790aeb300ba29c6132dec6ccddbcd80d019dbbc4c471c"
	savedHash    = "$2b$10$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy"
)

// plainText returns the text to which the places of problems refer.
func plainText(data []byte) string {
	text, _ := io.ReadAll(textfile.NewReader(bytes.NewReader(data)))
	return string(text)
}

// savedFiles has a parser for each kind of file. It returns the number of entries, and the problems.
var savedFiles = map[string]func(data []byte) (int, Problems){
	"configuration": func(data []byte) (int, Problems) {
		c, err := Parse("f", data)
		problems, failed := errors.AsType[Problems](err)
		if failed {
			return 0, problems
		}
		return len(c.Daemons), c.Warnings
	},
	"rules": func(data []byte) (int, Problems) {
		list, problems := parseRules("f", data)
		return len(list), problems
	},
	"addresses": func(data []byte) (int, Problems) {
		list, problems := parseNetworks("f", data)
		return len(list), problems
	},
	"passwords": func(data []byte) (int, Problems) {
		users, problems := parsePasswords("f", data)
		return len(users), problems
	},
	"keys": func(data []byte) (int, Problems) {
		keys, problems := parseKeys("f", "file", data)
		if keys == nil {
			return 0, problems
		}
		return len(keys.IDs()), problems
	},
	"authorities": func(data []byte) (int, Problems) {
		list, problems := readBundle("f", data)
		return len(list), problems
	},
}

// Each kind of file has the same meaning in each encoding, and reports the line of a comment in another syntax.
func TestSavedFiles(t *testing.T) {
	for kind, text := range map[string]string{
		"configuration": fmt.Sprintf(savedSegment, ""), "rules": "allow join group=chat\n", "addresses": "10.0.0.1\n",
		"passwords": "alice:" + savedHash + "\n", "keys": savedKey + "\n", "authorities": string(testcert.New(t).PEM),
	} {
		forms := testtext.Forms(text)
		forms["Latin-1 in a comment"] = "# K\xf6ln\n" + text
		forms["joined files"] = "# one\n\ufeff" + text
		for name, form := range forms {
			n, problems := savedFiles[kind]([]byte(form))
			if n != 1 || len(problems) > 0 {
				t.Errorf("%s, %s: %d entries, %v", kind, name, n, problems)
			}
		}
		_, problems := savedFiles[kind]([]byte(text + testtext.WithoutMark(text)))
		if !strings.Contains(problems.Error(), "zero bytes") {
			t.Errorf("%s with a part in UTF-16: %v", kind, problems)
		}
		if kind == "authorities" {
			continue // PEM allows any text between its blocks
		}
		for _, comment := range []string{
			"; a note", "// a note", "/* it's a note */", "-- a note", ";note",
			"<!-- a note -->", "REM a note", "% a note",
		} {
			files := []string{comment + "\n" + text, text + comment, strings.TrimSpace(text) + " " + comment + "\n"}
			for _, file := range files {
				_, problems := savedFiles[kind]([]byte(file))
				line := strings.Count(file[:strings.Index(file, comment)], "\n") + 1
				if !slices.ContainsFunc(problems, func(p Problem) bool { return p.Line == line }) {
					t.Errorf("%s, %q: %v", kind, file, problems)
				}
			}
		}
	}
}

// A file that a release has accepted keeps its entries, with a warning if it probably means something else.
// TestLinesThatKeepNoClientOut has the exceptions.
func TestSavedFilesKeepTheirMeaning(t *testing.T) {
	segment := func(rest string) string { return fmt.Sprintf(savedSegment, rest) }
	for _, c := range []struct {
		kind, file string
		entries    int
		warning    string // empty: none
	}{
		{"configuration", segment(" ; first host"), 3, "comments begin with #"},
		{"configuration", segment("; primary"), 2, "comments begin with #"},
		{"configuration", segment("\n;beta 10.1.1.4"), 2, "comments begin with #"},
		{"configuration", segment("\n--beta 10.1.1.4"), 2, "comments begin with #"},
		{"configuration", segment("\nREM beta"), 3, "comments begin with #"},
		{"configuration", segment("; beta 10.1.1.4;"), 2, ""},
		{"configuration", segment(" ; # a note"), 1, ""},
		{"configuration", segment("") + "EventLogFile = //host/log\n", 1, ""},
		{"configuration", segment("") + "EventLogFile = log;old\n", 1, "comments begin with #"},
		{"configuration", segment("") + "EventLogFile = K\xf6ln\n", 1, "not UTF-8"},
		{"rules", "allow join group=secret;\n", 1, "comments begin with #"},
		{"rules", "allow join group=\"a;b\" space=/*\n", 1, "needs the operation"},
		{"rules", "allow join user=j\xfcrgen\n", 1, "not UTF-8"},
		{"passwords", ";alice:abJnggxhB/yWI", 1, "comments begin with #"},
		{"passwords", "j\xfcrgen:" + savedHash, 1, "not UTF-8"},
		{"keys", "//" + strings.Repeat("Ab3", 13) + "xA=", 1, ""},
		{"authorities", "/*\n" + string(testcert.New(t).PEM) + "*/\n", 1, "comments begin with #"},
	} {
		n, problems := savedFiles[c.kind]([]byte(c.file))
		isNamed := strings.Contains(problems.Error(), c.warning) && (c.warning == "") == (len(problems) == 0)
		if n != c.entries || problems.Errors() > 0 || !isNamed {
			t.Errorf("%s, %q: %d entries, %v; want %d, %q", c.kind, c.file, n, problems, c.entries, c.warning)
		}
	}
}

func TestCommentsWithoutSpace(t *testing.T) {
	for _, rest := range []string{"// a", "//a", "/*a*/", "-- a", "}\nWindow = 5// a", "}\nWindow = 5;a", " b-- a"} {
		_, problems := savedFiles["configuration"](fmt.Appendf(nil, savedSegment, rest))
		if !strings.Contains(problems.Error(), "comments begin with #") {
			t.Errorf("%q: %v", rest, problems)
		}
	}
}

func TestSavedKeyPairs(t *testing.T) {
	pair := testcert.New(t).Named("alpha")
	keys := testtext.Forms(string(pair.Key))
	c := &Config{}
	c.TLS.CertFile = filepath.Join(t.TempDir(), "cert")
	c.TLS.KeyFile = filepath.Join(t.TempDir(), "key")
	for name, cert := range testtext.Forms(string(pair.Cert)) {
		for path, text := range map[string]string{c.TLS.CertFile: cert, c.TLS.KeyFile: keys[name]} {
			write(t, path, text)
		}
		_, ofDaemon := LoadTLS(c, time.Now())
		_, ofOthers := LoadKeyPair(c.TLS.CertFile, c.TLS.KeyFile)
		if ofDaemon != nil || ofOthers != nil {
			t.Errorf("%s: %v, %v", name, ofDaemon, ofOthers)
		}
	}
}

// Go would serve a chain without the certificates that it cannot read.
func TestChains(t *testing.T) {
	pair := testcert.New(t).Named("alpha")
	cert, key := pair.Files(t, t.TempDir(), "alpha")
	whole := string(pair.Cert)
	write(t, cert, whole+strings.TrimSpace(whole)+whole)
	chain, err := LoadKeyPair(cert, key)
	if err != nil || len(chain.Certificate) != 3 {
		t.Errorf("without a line end: %d certificates, %v", len(chain.Certificate), err)
	}
	write(t, cert, whole+whole[:200])
	_, err = LoadKeyPair(cert, key)
	if !strings.Contains(fmt.Sprint(err), "damaged") {
		t.Errorf("cut off: %v", err)
	}
}

// A certificate, key or authority without a usable block gets an error that names the cause.
func TestDamagedPEM(t *testing.T) {
	replace := func(from, to string) func(string) string {
		return func(text string) string { return strings.Replace(text, from, to, 1) }
	}
	pair := testcert.New(t).Named("alpha")
	for cause, damage := range map[string]func(string) string{
		"damaged":            replace("-----\n", "----- ; a note\n"),
		"is damaged":         replace("-----\n", "-----\xa0\n"),
		"zero bytes":         func(text string) string { return strings.ReplaceAll(text, "", "\x00\x00\x00") },
		"no line -----BEGIN": replace("-----BEGIN", ""),
		"incomplete":         replace("-----END", ""),
	} {
		c := &Config{}
		for _, file := range []*string{&c.TLS.CertFile, &c.TLS.KeyFile, &c.TLS.ClientCAFile} {
			c.TLS.CertFile, c.TLS.KeyFile = pair.Files(t, t.TempDir(), "alpha")
			c.TLS.ClientCAFile = testcert.New(t).File(t.TempDir())
			text, err := os.ReadFile(*file)
			err = errors.Join(err, os.WriteFile(*file, []byte(damage(string(text))), 0o600))
			if err != nil {
				t.Fatal(err)
			}
			_, err = LoadTLS(c, time.Now())
			if !strings.Contains(fmt.Sprint(err), cause) {
				t.Errorf("LoadTLS, %s: %v; want %q", filepath.Base(*file), err, cause)
			}
			_, err = LoadKeyPair(c.TLS.CertFile, c.TLS.KeyFile)
			if file != &c.TLS.ClientCAFile && !strings.Contains(fmt.Sprint(err), cause) {
				t.Errorf("LoadKeyPair, %s: %v; want %q", filepath.Base(*file), err, cause)
			}
		}
	}
}
