// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"

	"evensong/internal/proto/advice"
)

// packedHeadBytes is enough to recognize each format.
const packedHeadBytes = 512

// packedFormats has the formats in which operators keep exports and snapshots, by a signature at an offset.
var packedFormats = []struct {
	at              int
	signature, name string
	advice          advice.Text
}{
	{0, "\x1f\x8b", "gzip", piped("pipe it through gunzip: gunzip <FILE")},
	{0, "PK\x03\x04", "zip", piped("unpack it: unzip -p FILE")},
	{0, "\x28\xb5\x2f\xfd", "zstd", piped("unpack it: zstd -d <FILE")},
	{0, "\x50\x2a\x4d\x18", "zstd", piped("unpack it: zstd -d <FILE")}, // from pzstd
	{0, "\xfd7zXZ\x00", "xz", piped("unpack it: xz -d <FILE")},
	{0, "BZh", "bzip2", piped("unpack it: bzip2 -d <FILE")},
	{0, "\x04\x22\x4d\x18", "lz4", piped("unpack it: lz4 -d <FILE")},
	{257, "ustar\x00", "tar", tarAdvice},
	{257, "ustar  \x00", "tar", tarAdvice},
}

var tarAdvice = advice.Plain(
	`unpack it with "tar -xvf FILE", and import the export, the snapshot or etcd's member/snap/db`)

func piped(unpack string) advice.Text { return advice.Textf("%s%s", unpack, advice.IntoImport) }

// checkPacked returns an error if a file with this beginning is packed.
func checkPacked(head []byte) error {
	for _, f := range packedFormats {
		if bytes.HasPrefix(head[min(f.at, len(head)):], []byte(f.signature)) {
			return advice.Errorf("the file is not from %s, but from %s; %s", advice.AnExport, f.name, f.advice)
		}
	}
	return nil
}
