// SPDX-License-Identifier: Apache-2.0

package frometcd

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	store "evensong/internal/proto/data"

	"evensong/internal/testing/testtext"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// sample returns a file of testdata/make.sh.
func sample(name string) []byte {
	packed := must(os.ReadFile(filepath.Join("testdata", name+".gz")))
	return must(io.ReadAll(must(gzip.NewReader(bytes.NewReader(packed)))))
}

// describe reads a snapshot, and returns its content as text. It omits the random IDs and salts.
func describe(t testing.TB, in io.Reader, ignoresChecksum bool) (string, error) {
	var b strings.Builder
	err := NewInput(in).ReadSnapshot(t.Context(), ignoresChecksum, func(s *Snapshot) error {
		present := map[string]string{}
		err := s.History(func(k *store.KeyValue, isDelete bool) error {
			present[string(k.Key)] = fmt.Sprintf("%q %.3q %d, %d %d %d %v\n",
				k.Key, k.Value, len(k.Value), k.Create, k.Mod, k.Version, k.Lease != 0)
			if isDelete {
				delete(present, string(k.Key))
			}
			return nil
		})
		if err != nil {
			return err
		}
		fmt.Fprintf(&b, "revision %d\n", s.Revision)
		for _, l := range s.Leases {
			fmt.Fprintf(&b, "lease %v %v\n", l.TTL, l.Left)
		}
		for _, key := range slices.Sorted(maps.Keys(present)) {
			b.WriteString(present[key])
		}
		fmt.Fprintf(&b, "auth %v\n", s.Auth.Enabled)
		for _, u := range s.Auth.Users {
			fmt.Fprintf(&b, "user %s %.7q %v %v\n", u.Name, u.Hash, u.NoPassword, u.Roles)
		}
		for _, r := range s.Auth.Roles {
			for _, g := range r.Grants {
				fmt.Fprintf(&b, "role %s %q %q %v %v\n", r.Name, g.Key, g.End, g.Read, g.Write)
			}
		}
		return nil
	})
	return b.String(), err
}

const sampleContent = `revision 9
lease 1h40m0s 1h40m0s
"a" "new" 3, 2 4 2 false
"leased" "" 0, 5 5 1 true
"\xff" "000" 9000, 6 6 1 false
auth true
user cert "" true [app]
user root "$2a$10$" false [root]
role app "/app/" "/app0" true true
role app "a" "" true false
`

func TestSnapshotsOfEachVersion(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for _, version := range []string{"3.4", "3.5", "3.6", "3.7"} {
		for _, kind := range []string{"snapshot-", "db-"} {
			content := sample(kind + version)
			for _, in := range []io.Reader{bytes.NewReader(content), must(os.Open(writeFile(t, content)))} {
				got, err := describe(t, in, false)
				if err != nil || got != sampleContent {
					t.Errorf("%s%s from %T: %v\n%s", kind, version, in, err, got)
				}
			}
		}
	}
	left := must(filepath.Glob(filepath.Join(os.TempDir(), ".*")))
	if len(left) > 0 {
		t.Errorf("temporary files are left: %v", left)
	}
}

func writeFile(t testing.TB, content []byte) string {
	return testtext.TempFile(t, "db", content)
}

func TestDamagedSnapshot(t *testing.T) {
	whole := sample("snapshot-3.7")
	for at := 0; at < len(whole); at += 499 {
		flipped := slices.Clone(whole)
		flipped[at] ^= 4
		_, err := describe(t, bytes.NewReader(flipped), false)
		if err == nil {
			t.Errorf("a wrong bit at %d passes", at)
		}
	}
	// The last lengths cut into the checksum, or leave as many bytes after a page as a checksum has.
	lengths := []int{20, 512, 4096, 8192, len(whole) - 32 - 4096, len(whole) - 4096, len(whole) - 1}
	for _, length := range lengths {
		_, err := describe(t, bytes.NewReader(whole[:length]), true)
		if err == nil || !strings.Contains(err.Error(), "truncated") {
			t.Errorf("%d of %d bytes: %v", length, len(whole), err)
		}
	}
	whole[len(whole)-1]++
	got, err := describe(t, bytes.NewReader(whole), true)
	if got != sampleContent {
		t.Errorf("without a look at the checksum: %v\n%s", err, got)
	}
}

// grown returns a database with branches, after many random puts and deletes in another bucket.
func grown(t testing.TB) (content []byte, root int) {
	path := writeFile(t, sample("db-3.7"))
	db := must(bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true}))
	random := rand.New(rand.NewPCG(1, 2))
	for round := range 20 {
		tx := must(db.Begin(true))
		b := must(tx.CreateBucketIfNotExists([]byte("other")))
		for i := range 100 {
			_ = b.Put(fmt.Appendf(nil, "%0200d", random.IntN(600)), nil)
			_ = b.Delete(fmt.Appendf(nil, "%0200d", round*30+i))
		}
		_ = tx.Commit()
	}
	_ = db.View(func(tx *bbolt.Tx) error {
		root = int(tx.Bucket([]byte("other")).Root())
		return nil
	})
	_ = db.Close()
	return must(os.ReadFile(path)), root
}

// TestDamagedPages has the damages that make bbolt panic, read other memory, or allocate without end.
func TestDamagedPages(t *testing.T) {
	const pageBytes = 4096
	whole, root := grown(t)
	got, err := describe(t, bytes.NewReader(whole), false)
	if got != sampleContent || order.Uint16(whole[root*pageBytes+8:]) != branchPage {
		t.Fatalf("%v\n%s", err, got)
	}
	first := root*pageBytes + pageHeaderBytes
	for want, damage := range map[string]func(b []byte){
		"twice":           func(b []byte) { order.PutUint64(b[first+8:], uint64(root)) },
		"which it lacks":  func(b []byte) { order.PutUint64(b[first+8:], 1<<40) },
		"outside its":     func(b []byte) { order.PutUint32(b[first:], 1<<30) },
		"wrong header":    func(b []byte) { clear(b[root*pageBytes:][:pageBytes]) },
		"out of order":    func(b []byte) { b[first+int(order.Uint32(b[first:]))] = 'z' },
		"meta page":       func(b []byte) { b[pageBytes+40]++ },
		"lacks the bucke": func(b []byte) { copy(b, bytes.ReplaceAll(b, []byte("authUsers"), []byte("authUsert"))) },
		"of authenticati": func(b []byte) { copy(b, bytes.ReplaceAll(b, []byte("authEnabled"), []byte("authEnablee"))) },
	} {
		b := slices.Clone(whole)
		damage(b)
		_, err := describe(t, bytes.NewReader(b), false)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestDatabaseInUse(t *testing.T) {
	path := writeFile(t, sample("db-3.7"))
	db := must(bbolt.Open(path, 0o600, nil))
	defer db.Close()
	_, err := describe(t, must(os.Open(path)), false)
	if err == nil || !strings.Contains(err.Error(), "a running etcd") {
		t.Error(err)
	}
}

func TestFileShrinksDuringImport(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("a mapped file cannot shrink")
	}
	path := writeFile(t, sample("db-3.7"))
	err := NewInput(must(os.Open(path))).ReadSnapshot(t.Context(), false, func(s *Snapshot) error {
		_ = os.Truncate(path, 0)
		return s.History(func(*store.KeyValue, bool) error { return nil })
	})
	if !strings.Contains(fmt.Sprint(err), "unreadable") {
		t.Error(err)
	}
}

// FuzzSnapshot writes bytes into a database without a checksum. Mutations of whole files would rarely hit a header.
// Each five bytes of the input are a page, an offset and two new bytes.
func FuzzSnapshot(f *testing.F) {
	const pageBytes = 4096
	whole, root := grown(f)
	whole = whole[:must(readMeta(bytes.NewReader(whole), int64(len(whole)))).pages*pageBytes]
	f.Add([]byte{byte(root), 24, 0, byte(root), 0}, uint16(0))
	for page := range byte(12) {
		f.Add([]byte{page, 10, 0, 0xff, 0xff, page, 20, 0, 0, 1}, uint16(0))
		f.Add([]byte{page, 200, 0, 1, 2}, uint16(page))
	}
	f.Fuzz(func(t *testing.T, edits []byte, cutSectors uint16) {
		b := slices.Clone(whole)
		for ; len(edits) >= 5; edits = edits[5:] {
			at := int(edits[0])*pageBytes + int(order.Uint16(edits[1:]))%pageBytes
			copy(b[at%len(b):], edits[3:5])
		}
		cut := min(int(cutSectors)*sectorBytes, len(b))
		text, err := describe(t, bytes.NewReader(b[:len(b)-cut]), false)
		if err != nil && (text != "" || strings.Contains(err.Error(), "unreadable")) {
			t.Fatalf("the checks have missed a damage: %v\n%s", err, text)
		}
		if err == nil && cut > 0 {
			t.Fatal("a truncated database passes")
		}
	})
}
