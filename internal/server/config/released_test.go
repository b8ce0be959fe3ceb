// SPDX-License-Identifier: Apache-2.0

package config

import (
	"encoding/hex"
	"fmt"
	"reflect"
	"testing"
	"time"
)

// What Joins carry about a daemon's configuration has the form of the release 0.0.1: others cannot be compared.
func TestReleasedFacts(t *testing.T) {
	const sent = "01" + "06" + "000000fa" + "04" + "73686f70" + "02" + "01020304050607" + "08090a0b000000"
	f := Facts{Cluster: "shop", Accelerated: true, Majority: true, TokenTimeout: 250 * time.Millisecond,
		Daemons: []DaemonFact{{0x01020304, 0x050607}, {0x08090a0b, 0}}}
	b, err := f.AppendBinary(nil)
	if got := hex.EncodeToString(b); got != sent || err != nil {
		t.Errorf("written as %s, %v; want %s", got, err, sent)
	}
	if got, err := DecodeFacts(b); !reflect.DeepEqual(got, f) || err != nil {
		t.Errorf("read as %+v, %v; want %+v", got, err, f)
	}
}

// A file that "evensong config key" of the release 0.0.1 has written is the same key.
func TestReleasedKeyFile(t *testing.T) {
	keys, problems := parseKeys("key", "file", []byte("b97a1c5ed4c97977b9a790aeb300ba29c6132dec6ccddbcd80d019dbbc4c471c\n"))
	if got, want := fmt.Sprint(keys), "encrypts with 7e4568da"; got != want || problems.Errors() > 0 {
		t.Errorf("%s, %v; want %s", got, problems, want)
	}
}
