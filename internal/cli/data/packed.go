// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
)

// packedHeadBytes is enough to recognize each format.
const packedHeadBytes = 512

// packedFormats has the formats in which operators keep exports and snapshots, by a signature at an offset.
var packedFormats = []struct {
	at                      int
	signature, name, advice string
}{
	{0, "\x1f\x8b", "gzip", "pipe it through gunzip: gunzip <FILE | evensong data import"},
	{0, "PK\x03\x04", "zip", "unpack it: unzip -p FILE | evensong data import"},
	{0, "\x28\xb5\x2f\xfd", "zstd", "unpack it: zstd -d <FILE | evensong data import"},
	{0, "\x50\x2a\x4d\x18", "zstd", "unpack it: zstd -d <FILE | evensong data import"}, // from pzstd
	{0, "\xfd7zXZ\x00", "xz", "unpack it: xz -d <FILE | evensong data import"},
	{0, "BZh", "bzip2", "unpack it: bzip2 -d <FILE | evensong data import"},
	{0, "\x04\x22\x4d\x18", "lz4", "unpack it: lz4 -d <FILE | evensong data import"},
	{257, "ustar\x00", "tar", tarAdvice},
	{257, "ustar  \x00", "tar", tarAdvice},
}

const tarAdvice = `unpack it with "tar -xvf FILE", and import the export, the snapshot or etcd's member/snap/db`

// checkPacked returns an error if a file with this beginning is packed.
func checkPacked(head []byte) error {
	for _, f := range packedFormats {
		if bytes.HasPrefix(head[min(f.at, len(head)):], []byte(f.signature)) {
			return fmt.Errorf(`the file is not from "evensong data export", but from %s; %s`, f.name, f.advice)
		}
	}
	return nil
}

// DirectoryError returns the error for the import of a directory. It names the file to import.
func DirectoryError(path string) error {
	for _, inside := range []string{"member/snap/db", "snap/db", "db"} {
		file := filepath.Join(path, inside)
		info, err := os.Stat(file)
		if err == nil && info.Mode().IsRegular() {
			return Unreadable(path, fmt.Errorf("it is a directory of etcd; stop that etcd, and import %s", file))
		}
	}
	return Unreadable(path, fmt.Errorf("it is a directory; name an export, a snapshot or etcd's member/snap/db. "+
		"For the state directory of a daemon, first run: evensong data export --all --dir %s -f FILE", path))
}
