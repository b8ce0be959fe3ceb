// SPDX-License-Identifier: Apache-2.0

package frame

import "encoding/binary"

// NativeTermsInfo says when the sessions of a connection end. Only a daemon that has sent NativeDataTerms knows TERMS.
//
//	lease 4 · flags 1 (1: release on exit) · zero 3
type NativeTermsInfo struct {
	LeaseMillis uint32 // zero: the lease of all sessions
	OnExit      bool   // the session ends with the process whose handle came with the hello
}

const nativeOnExit = 1

// AppendNativeTerms writes the TERMS frame. GRANT answers it.
func AppendNativeTerms(dst []byte, t NativeTermsInfo) []byte {
	at := len(dst)
	return endNative(t.append(beginNative(dst, NativeTerms)), at, 0)
}

// ParseNativeTerms reads the body of a TERMS frame.
func ParseNativeTerms(body []byte) (t NativeTermsInfo, fault NativeFault) {
	r := reader{b: body}
	t = r.terms()
	return t, r.end()
}

func (t NativeTermsInfo) append(dst []byte) []byte {
	var flags byte
	if t.OnExit {
		flags = nativeOnExit
	}
	return append(binary.LittleEndian.AppendUint32(dst, t.LeaseMillis), flags, 0, 0, 0)
}

func (r *reader) terms() NativeTermsInfo {
	lease, flags := r.u32(), r.u8()
	r.zero(3)
	if flags&^nativeOnExit != 0 {
		r.bad(NativeFaultFlags)
	}
	return NativeTermsInfo{LeaseMillis: lease, OnExit: flags != 0}
}

// NativeGrantInfo has the terms in force. The daemon sends a new GRANT whenever they change.
//
//	lease 4 · flags 1 (1: release on exit) · zero 3 · sentence, to the end
type NativeGrantInfo struct {
	NativeTermsInfo
	Sentence string // why the daemon refuses a part of the request, and what to do; empty: it refuses nothing
}

// AppendNativeGrant writes the GRANT frame.
func AppendNativeGrant(dst []byte, g NativeGrantInfo) []byte {
	at := len(dst)
	return endNative(append(g.append(beginNative(dst, NativeGrant)), cutText(g.Sentence)...), at, 0)
}

// ParseNativeGrant reads the body of a GRANT frame.
func ParseNativeGrant(body []byte) (g NativeGrantInfo, fault NativeFault) {
	r := reader{b: body}
	g = NativeGrantInfo{r.terms(), r.sentence()}
	return g, r.end()
}
