// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"evensong/internal/server/seal"
)

// TestKeyFile: files of keys, and the errors for other files, which do not repeat their content.
func TestKeyFile(t *testing.T) {
	t.Chdir(t.TempDir())
	const one, two = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff", "AQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0eHyA="
	for i, row := range []struct {
		text string
		keys int
		want string // of the error; empty: none
	}{
		{one, 1, ""},
		{"# the key\n\n  " + one + "  # since spring\n" + two + "\n", 2, ""},
		{"", 0, `key:1:1: error: the file has no key`},
		{"# only words\n", 0, `key:1:1: error: the file has no key`},
		{one + "\nsecret!\n", 0, `key:2:1: error: not a key; write 32 bytes as 64 hexadecimal digits or in base64`},
		{one[:62], 0, `key:1:1: error: the key has 31 bytes; use 32`},
		{one + one, 0, `key:1:1: error: the key has 64 bytes; use 32, as 64 hexadecimal digits or in base64; write each key on its own line; create a key with "evensong config key`},
		{strings.Repeat("0", 64), 0, `key:1:1: error: invalid key: all bytes of the key are the same`},
		{one + "\n" + one, 0, `key:2:1: error: the key`},
		{one + "\n" + two + "\n" + strings.Repeat("01", 31) + "02\n" + strings.Repeat("01", 31) + "03\n" + strings.Repeat("01", 31) + "04\n", 0, `key:5:1: error: 5 keys: use at most 4`},
		{one + " " + two, 0, `key:1:1: error: not a key`},
		{"\x00", 0, `the line has zero bytes`},
	} {
		os.Remove("key")
		write(t, "key", row.text)
		c := mustParse(t, "Spread_Segment unicast { a 10.0.0.1 }\nClusterKeyFile = key\n")
		keys, err := LoadKeys(&c)
		switch {
		case row.want == "" && (err != nil || len(keys.IDs()) != row.keys):
			t.Errorf("row %d: keys %v, error %v; want %d keys", i, keys, err, row.keys)
		case row.want != "" && (err == nil || !strings.Contains(err.Error(), row.want)):
			t.Errorf("row %d: error %v, want %s", i, err, row.want)
		case err != nil && (strings.Contains(err.Error(), one) || strings.Contains(err.Error(), "secret") || strings.Contains(err.Error(), two)):
			t.Errorf("row %d: the error tells what is in the file: %v", i, err)
		}
	}
}

// A file that is not there, or that others can read, is an error with its place and what to do.
func TestKeyFileRefused(t *testing.T) {
	dir := t.TempDir()
	open := filepath.Join(dir, "open")
	write(t, open, strings.Repeat("01", 31)+"02")
	if err := os.Chmod(open, 0o660); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string][]string{
		filepath.Join(dir, "none"): {"test.conf:2:", "no such file", "evensong config key FILE"},
		dir:                        {"test.conf:2:", "is a directory"},
		open:                       {"test.conf:2:", "other users can read or write the key file (mode 0660)", "chmod 600"},
	} {
		if runtime.GOOS == "windows" && path != dir {
			continue // other words, and no modes
		}
		c := mustParse(t, "Spread_Segment unicast { a 10.0.0.1 }\nClusterKeyFile = \""+path+"\"\n")
		keys, err := LoadKeys(&c)
		problems, ok := errors.AsType[Problems](err)
		if keys != nil || !ok || len(problems) != 1 {
			t.Fatalf("%s: %v, %v", path, keys, err)
		}
		for _, part := range want {
			if s := problems[0].String() + problems[0].Hint; !strings.Contains(s, part) {
				t.Errorf("%s: %s; want %q in it", path, s, part)
			}
		}
	}
}

// What sealing needs is taken off the packets, of which enough must be left.
func TestKeyFileNeedsRoom(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	write(t, path, strings.Repeat("01", 31)+"02")
	for n, want := range map[string]string{"555": "test.conf:2: error: PacketBytes = 555 is too small: encryption needs 44 bytes", "556": "", "65507": ""} {
		c := mustParse(t, "Spread_Segment unicast { a 10.0.0.1 }\nPacketBytes = "+n+"\nClusterKeyFile = \""+path+"\"\n")
		if _, err := LoadKeys(&c); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", n, err, want)
		}
	}
}

// Of keys a reload changes which they are, and not whether there are any.
func TestKeysThatChange(t *testing.T) {
	dir := t.TempDir()
	at := func(name, text string) string {
		path := filepath.Join(dir, name)
		write(t, path, text)
		return "ClusterKeyFile = \"" + path + "\"\n"
	}
	key := strings.Repeat("01", 31) + "02\n"
	one, same, both := at("one", key), at("same", key), at("both", strings.Repeat("01", 31)+"03\n"+key)
	read := func(line string) *Config {
		c := mustParse(t, "Spread_Segment unicast { a 10.0.0.1 }\n"+line)
		var err error
		if c.Keys, err = LoadKeys(&c); err != nil {
			t.Fatal(err)
		}
		return &c
	}
	for _, row := range []struct {
		now, next       string
		atOnce, restart int
	}{
		{one, one, 0, 0},
		{"", one, 0, 1},
		{one, "", 0, 1},
		{one, same, 1, 0},
		{one, both, 2, 0},
	} {
		atOnce, restart := 0, 0
		for _, c := range Changes(read(row.now), read(row.next), "a") {
			if c.Restart {
				restart++
			} else {
				atOnce++
			}
		}
		if atOnce != row.atOnce || restart != row.restart {
			t.Errorf("%q to %q: %d changes at once and %d at a restart, want %d and %d", row.now, row.next, atOnce, restart, row.atOnce, row.restart)
		}
	}
}

// FuzzKeyFile: every file has keys or problems, and problems do not repeat its content.
func FuzzKeyFile(f *testing.F) {
	key := strings.Repeat("01", 31) + "02"
	for _, text := range []string{"", "# c\n" + key + " # x\nAQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0eHyA=\n", key + "\n" + key, key[:40] + "\n", "\ufeff" + key, "\x00"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		keys, problems := parseKeys("f", "file", data)
		if (keys == nil) != (problems.Errors() > 0) {
			t.Fatalf("keys %v with problems %v", keys, problems)
		}
		if keys != nil && (len(keys.IDs()) == 0 || len(keys.IDs()) > seal.MaxKeys) {
			t.Fatalf("%d keys", len(keys.IDs()))
		}
		for _, word := range strings.Fields(string(data)) {
			if len(word) >= 40 && strings.Contains(problems.Error(), word) {
				t.Fatalf("a problem tells what is in the file: %v", problems)
			}
		}
	})
}

// TestUnsealed: daemons on several machines without a key get one warning, others none.
func TestUnsealed(t *testing.T) {
	for file, want := range map[string]bool{
		"10.0.0.255 { a 10.0.0.1\n b 10.0.0.2 }":                          true,
		"10.0.0.255 { a\n b }":                                            true,
		"10.0.0.255 { a 10.0.0.1\n b 10.0.0.2 } ClusterKeyFile = /k":      false,
		"10.0.0.255 { a 10.0.0.1 }":                                       false,
		"127.255.255.255 { a 127.0.0.1\n b 127.0.0.2\n c = localhost }":   false,
		"10.0.0.255 { localhost 127.0.0.1\n desk 10.0.0.2 }":              false,
		"10.0.0.255 { localhost 127.0.0.1\n a 10.0.0.2\n b 10.0.0.3 }":    true,
		"unicast { a fd00::1 } Spread_Segment unicast:4900 { b fd00::2 }": true,
	} {
		c := mustParse(t, "Spread_Segment "+file)
		if p, ok := c.Unsealed(); ok != want || ok != (p.Text != "") {
			t.Errorf("%s: %v %v", file, ok, p)
		}
	}
	for args, want := range map[string]bool{"": false, "--peer=b=10.0.0.2": true, "--bind=127.0.0.1 --peer=b=127.0.0.2": false} {
		c := mustAssemble(t, nil, strings.Fields(args)...)
		if _, ok := c.Unsealed(); ok != want {
			t.Errorf("%q: %v", args, ok)
		}
	}
}
