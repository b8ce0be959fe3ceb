// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"strings"
	"unicode/utf8"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// A list with Tree shows one level of etcd's keys. A folder stands for the keys with a common prefix that ends with a
// slash. Its cost does not depend on the number of these keys.

// maxFolder bounds the name of a folder, which the next request carries as its prefix.
const maxFolder = 256

// Revisions are the numbers that etcd's clients see for a key.
type Revisions struct {
	Create  int64 `json:"create_revision"`
	Mod     int64 `json:"mod_revision"`
	Version int64 `json:"version"`
}

func isFolderName(name string) bool {
	return strings.HasSuffix(name, "/") && len(name) <= maxFolder && utf8.ValidString(name)
}

// behind returns the lowest key after all keys of a folder.
func behind(folder string) string { return strings.TrimSuffix(folder, "/") + "0" }

// listTree lists the keys and folders directly below the prefix. It includes binary keys.
func (r *Request) listTree(s *data.State, most int) Answer {
	l := newList(r, s.Imported(r.Space), most)
	l.room -= len(`,"revision":9223372036854775807`)
	prefix := r.prefix()
	// next returns the lowest key after an entry.
	next := func(entry string) string {
		if len(entry) > len(prefix) && isFolderName(entry) {
			return behind(entry)
		}
		return entry + "\x00"
	}
	from := prefix
	if after := r.After + string(r.AfterBytes); after != "" {
		from = max(from, next(after))
	}
	for {
		key, found := firstKey(s, prefix, from)
		if !found {
			return l.Answer
		}
		e := Entry{Key: folderOf(s, key, len(prefix)), Folder: true}
		if e.Key == "" {
			value, version := s.Value(r.Space, r.Map, key)
			e = r.entry(s, []byte(key), value, version)
			e.Etcd = revisionsOf(s, key)
		}
		isAdded := l.add(e)
		if !isAdded {
			return l.Answer
		}
		from = next(e.AnyKey())
	}
}

// firstKey returns the lowest of etcd's keys that has a prefix and is not below from.
func firstKey(s *data.State, prefix, from string) (key string, found bool) {
	s.Scan(update.StoreSpace, update.StoreMap, from, func(k, _ []byte, _ uint64) bool {
		key = string(k)
		found = strings.HasPrefix(key, prefix)
		return false
	})
	return key, found
}

// folderOf returns the folder that begins with a key and ends beyond a level. The folder is as deep as its keys permit.
// It is empty if the key has no such folder, or is alone there.
func folderOf(s *data.State, key string, level int) string {
	folder := ""
	for end := level + 1; end <= min(len(key), maxFolder); end++ {
		deeper := key[:end]
		if !isFolderName(deeper) {
			continue
		}
		if folder != "" {
			_, hasOthers := firstKey(s, folder, behind(deeper))
			if hasOthers {
				break
			}
		}
		folder = deeper
	}
	_, hasSecond := firstKey(s, folder, key+"\x00")
	if !hasSecond {
		return ""
	}
	return folder
}

// revisionsOf returns the numbers of a key; nil: no daemon has had a port.
func revisionsOf(s *data.State, key string) *Revisions {
	if s.Store() == nil {
		return nil
	}
	get := data.Txn{Then: []data.Op{{Kind: data.OpRange, Keys: data.Keys{Key: []byte(key)}}}}
	result := s.Store().Answer(&get, nil)
	if result == nil || len(result.Results) == 0 || len(result.Results[0].KVs) == 0 {
		return nil
	}
	kv := result.Results[0].KVs[0]
	return &Revisions{Create: kv.Create, Mod: kv.Mod, Version: kv.Version}
}
