// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"archive/tar"
	"bytes"
	"fmt"
	"strings"
	"testing"
)

func TestPackedFiles(t *testing.T) {
	archive := func(format tar.Format) string {
		var b bytes.Buffer
		must(0, tar.NewWriter(&b).WriteHeader(&tar.Header{Name: "member/snap/db", Format: format}))(t)
		return b.String()
	}
	for head, want := range map[string]string{
		"\x1f\x8b\x08\x00":           "gunzip <FILE",
		"PK\x03\x04\x14\x00\x00\x00": "unzip -p FILE",
		"\x28\xb5\x2f\xfd\x24\x00":   "zstd -d",
		"\xfd7zXZ\x00\x00\x04":       "xz -d",
		"BZh91AY&SY":                 "bzip2 -d",
		"\x04\x22\x4d\x18\x64\x40":   "lz4 -d",
		archive(tar.FormatUSTAR):     "tar -xvf",
		archive(tar.FormatGNU):       "tar -xvf",
		strings.Repeat("ustar", 200): "is no snapshot of etcd",
		"{\n  \"format\": 1\n}\n":    "jq -c",
	} {
		_, err := read(t, strings.NewReader(head), false)
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.20q: %v, want %s", head, err, want)
		}
	}
}
