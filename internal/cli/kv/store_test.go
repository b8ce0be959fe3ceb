// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"strings"
	"testing"

	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
)

// The values of etcd's clients have no quotes, and their keys can be binary.
func TestKeysOfEtcd(t *testing.T) {
	f, ctx := newFake(t), t.Context()
	f.most = 400 // a list needs several pages
	s := NewSession(f, cli.Options{})
	lines := `{"map":"keys","key":"a","text":"\"q\""}` + "\n"
	for _, key := range []string{"/P8=", "/f8=", "/v8=", "/w==", "//8="} {
		lines += `{"map":"keys","key_bytes":"` + key + `","bytes":"AA=="}` + "\n"
	}
	imported := datajson.Request{Do: datajson.DoImport, Space: "etcd", Map: "keys", Lines: []byte(lines)}
	if _, err := s.Ask(ctx, imported); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	o := Output{Writer: &out}
	tx, err := ParseTransaction("etcd", []string{`if keys/a = "q"`, "put keys/b two words"})
	if err == nil {
		err = s.Transact(ctx, tx, o)
	}
	if stored, _ := f.s.Value("etcd", "keys", "b"); err != nil || string(stored) != "two words" {
		t.Fatalf("%v, stored %q", err, stored)
	}
	for _, name := range []string{"keys/a", "keys/b", "keys/\xff"} {
		r := Name("etcd", name)
		r.Do = datajson.DoGet
		if err := s.Do(ctx, r, o); err != nil {
			t.Fatal(err)
		}
	}
	n, err := s.List(ctx, "etcd", "keys", "", o)
	got := strings.Join(strings.Fields(out.String()), " ")
	if err != nil || n != 7 || !strings.HasPrefix(got, `"q" two words `+"\x00KEY") ||
		!strings.Contains(got, `"\xff\xff" 3 (1 byte)`) {
		t.Errorf("%v, %d keys: %q", err, n, got)
	}
	err = s.Do(ctx, datajson.Request{Do: datajson.DoDelete, Space: "etcd", Map: "keys", Key: "\xff"}, o)
	if code(err) != cli.ExitUsage || !strings.Contains(err.Error(), "only etcd's clients") {
		t.Errorf("delete a binary key: %v", err)
	}
}
