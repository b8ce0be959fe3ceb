// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
)

// The decoder that reads once gives the same requests, answers and errors as package json.
func FuzzDecodeLikeJSON(f *testing.F) {
	for _, text := range []string{
		`{"do":"put","map":"m","key":"k","value": {"a" : 1},"version":0,"ttl":1.5} `,
		`{"DO":"get","key":"a","key":"\udcfc","value":null,"bytes":"YQ=="}`,
		`{"do":"transact","if":[{"map":"m"},7],"then":[],"id":"after the error"}`,
		`{"id":"before the error","do":"get"`,
		`{"do":"get","unknown":1,"id":"1"}`,
		`{"do":"import"}` + "\n" + `{"map":"m"}`,
		`{"outcome":"done","entries":[{"key":"a","value":{"key":1}},{"key":"b","bytes":""}]}`,
		`{"outcome":"done","value":[{"key":1},{"key":2}]}`,
		`{"outcome":"done","entries":[]}`,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var got, want Request
		rest, err := decodeStrictly(b, &got)
		d := json.NewDecoder(bytes.NewReader(b))
		d.DisallowUnknownFields()
		wantErr := d.Decode(&want)
		sameRest := bytes.Equal(bytes.TrimSpace(rest), bytes.TrimSpace(b[d.InputOffset():]))
		if (err == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) || !sameRest {
			t.Errorf("request %+v, rest %q, %v; want %+v, %v", got, rest, err, want, wantErr)
		}
		answer, err := ParseAnswer(b)
		wantAnswer := Answer{Lines: answer.Lines}
		head, _, _ := bytes.Cut(b, []byte("\n"))
		wantErr = json.Unmarshal(head, &wantAnswer)
		if (err == nil) != (wantErr == nil) || err == nil && !reflect.DeepEqual(answer, wantAnswer) {
			t.Errorf("answer %+v, %v; want %+v, %v", answer, err, wantAnswer, wantErr)
		}
	})
}
