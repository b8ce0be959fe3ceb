// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"bytes"
	"encoding/json"
	jsonv2 "encoding/json/v2"
)

// These options accept the same texts as package json. That package reads a text up to three times, only so that an
// error leaves the target unchanged.
var (
	onePass       = jsonv2.JoinOptions(json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))
	onePassStrict = jsonv2.JoinOptions(onePass, jsonv2.RejectUnknownMembers(true))
)

// decodeStrictly reads the first value of b into v, and returns the text after it. It refuses unknown fields. The lists
// and pointers of v must be nil.
func decodeStrictly[T any](b []byte, v *T) (rest []byte, err error) {
	before := *v
	if jsonv2.Unmarshal(b, v, onePassStrict) == nil {
		return nil, nil
	}
	*v = before
	d := json.NewDecoder(bytes.NewReader(b)) // it reads on after an error, so that the answer gets the request's ID
	d.DisallowUnknownFields()
	err = d.Decode(v)
	return b[d.InputOffset():], err
}
