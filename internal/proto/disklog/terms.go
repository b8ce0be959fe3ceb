// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"cmp"
	"encoding/binary"
	"slices"

	"evensong/internal/proto/update"
)

// After a trim, the chain cannot confirm an absent store, and its index proves nothing: the daemons may have continued
// from restored directories. But each program then gets a new copy of the log. So a program ends the current term
// before its first operation in each copy, and each store remembers the last term in which the chain confirmed it.

// TermsKey has the terms, oldest first. Each has its token and its start, as 8 bytes in big-endian order.
const TermsKey = "!terms"

const (
	// maxTerms is how many terms a log remembers. A store of an older term is saved before a transfer.
	maxTerms  = 256
	termBytes = 16
)

// A term has the operations after the index start, up to the least start of a later term.
type term struct{ token, start uint64 }

func parseTerms(value []byte) (terms []term, err error) {
	if len(value)%termBytes != 0 {
		return nil, errFormat
	}
	for b := range slices.Chunk(value, termBytes) {
		terms = append(terms, term{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])})
	}
	return terms, nil
}

// Term returns the token of the current term, or zero if there is none.
func (l *Log) Term() uint64 {
	if len(l.terms) == 0 {
		return 0
	}
	return l.terms[len(l.terms)-1].token
}

// BeginTerm ends all terms after so many operations. token is random, and not zero.
func (l *Log) BeginTerm(machine string, token, start uint64) Transaction {
	var value []byte
	for _, t := range slices.Concat(l.terms[max(len(l.terms)+1-maxTerms, 0):], []term{{token, start}}) {
		value = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(value, t.token), t.start)
	}
	checks := []update.Check{HasVersion(machine, update.BornKey, l.Born), HasVersion(machine, TermsKey, l.termsVersion)}
	return Transaction{checks, []update.Write{Put(machine, TermsKey, value)}}
}

// Proves reports whether the log includes all operations of the store with an ID, for which MayReplace holds. token is
// the term in that store's notes. A store without any term is from before all terms, and needs the present epoch.
func (l *Log) Proves(id uint64, m Mark, token uint64) bool {
	token = cmp.Or(token, l.termOf(id))
	i := slices.IndexFunc(l.terms, func(t term) bool { return t.token == token })
	isKnown := i >= 0 || (token == 0 && m.Epoch == l.Base.Epoch && len(l.terms) < maxTerms)
	hasEnded := slices.ContainsFunc(l.terms[i+1:], func(later term) bool { return later.start < m.Index })
	return m.Index == 0 || (isKnown && !hasEnded)
}
