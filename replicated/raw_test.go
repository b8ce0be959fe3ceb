// SPDX-License-Identifier: Apache-2.0

package replicated

import "testing"

func TestRaw(t *testing.T) {
	value := []byte("\xff\"")
	stored, err := Raw{}.Marshal(value)
	var back []byte
	if err != nil || (Raw{}).Unmarshal(stored, &back) != nil {
		t.Fatal(err)
	}
	value[0], stored[1] = 0, 0
	if string(stored) != "\xff\x00" || string(back) != "\xff\"" {
		t.Errorf("the codec shares or changes bytes: %q, %q", stored, back)
	}
	if _, err := (Raw{}).Marshal(7); err == nil || (Raw{}).Unmarshal(stored, new(int)) == nil {
		t.Error("the codec takes a number")
	}
}
