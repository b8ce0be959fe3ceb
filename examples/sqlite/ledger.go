// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/sha256"
	"encoding/json/v2"
	"errors"
	"fmt"
	"math"

	"evensong/replicated"
)

// migrations are numbered from 1. Append new ones, and never edit one that a member has committed. Snapshots copy rows,
// so make each table STRICT, give it a primary key, and use neither AUTOINCREMENT nor generated columns.
var migrations = []string{
	`CREATE TABLE accounts (id INTEGER PRIMARY KEY CHECK (id > 0), owner TEXT NOT NULL,
		balance INT NOT NULL CHECK (balance >= 0)) STRICT`,
	`CREATE TABLE transfers (n INTEGER PRIMARY KEY, request TEXT, source INT, target INT, amount INT, memo TEXT,
		unix_time INT) STRICT`,
}

// An Operation has an ID and exactly one other field. Tag each new field omitzero, so that old hashes stay valid.
type Operation struct {
	ID       string    // makes a retry safe
	Open     *Account  `json:",omitzero"`
	Transfer *Transfer `json:",omitzero"`
}

// An Account has a positive number, and a balance that is not negative.
type Account struct {
	Number, Balance int64
	Owner           string
}

// A Transfer moves a positive amount between two accounts.
type Transfer struct {
	From, To, Amount int64
	Memo             string
}

// A Result is done, or the reason for a refusal. The members compare results, so these texts must never change.
type Result string

const (
	done         Result = "done"
	invalid      Result = "invalid account or amount"
	exists       Result = "the account exists"
	noAccount    Result = "no such account"
	insufficient Result = "insufficient funds"
	overflow     Result = "the balance would overflow"
	reusedID     Result = "the ID belongs to another operation"
)

// Version counts the migrations. Moment.Version reaches it once all running members have them.
func (s *store) Version() int { return len(s.migrations) }

// Apply performs an operation once, and remembers its result for retries. It checks all rules before it writes, so a
// refusal has nothing to undo, and each error of SQLite is a fault of this member.
func (s *store) Apply(at replicated.Moment, op Operation) (result Result, _ error) {
	var n int
	s.find("SELECT migrations FROM replication WHERE id = ?", 1, &n)
	for ; n < at.Version; n++ { // all members migrate before the same operation
		if s.exec(s.migrations[n]); s.failure != nil {
			return "", fmt.Errorf("migration %d has failed, so a skip cannot help: %w", n+1, s.failure)
		}
		s.exec("UPDATE replication SET migrations = ?", n+1)
	}
	text, _ := json.Marshal(op) // it has arrived as JSON
	hash, earlier := fmt.Sprintf("%x", sha256.Sum256(text)), ""
	isRetry := s.find("UPDATE requests SET retries = retries + 1 WHERE id = ? RETURNING hash, result",
		op.ID, &earlier, &result)
	switch {
	case isRetry && hash != earlier:
		return reusedID, s.failure
	case isRetry:
		return result, s.failure
	case op.Open != nil:
		result = s.open(op.Open)
	case op.Transfer != nil:
		result = s.transfer(at, op.ID, op.Transfer)
	default: // a refusal would make this member differ from those that know the operation
		return "", errors.New("unknown operation; update this program")
	}
	s.exec("INSERT INTO requests VALUES (?, ?, ?, 0)", op.ID, hash, result)
	return result, s.failure
}

const selectBalance = "SELECT balance FROM accounts WHERE id = ?"

func (s *store) open(a *Account) Result {
	switch {
	case a.Number <= 0 || a.Balance < 0:
		return invalid
	case s.find(selectBalance, a.Number, new(int64)):
		return exists
	}
	s.exec("INSERT INTO accounts (id, owner, balance) VALUES (?, ?, ?)", a.Number, a.Owner, a.Balance)
	return done
}

func (s *store) transfer(at replicated.Moment, id string, t *Transfer) Result {
	var from, to int64
	switch {
	case t.Amount <= 0 || t.From == t.To:
		return invalid
	case !s.find(selectBalance, t.From, &from) || !s.find(selectBalance, t.To, &to):
		return noAccount
	case from < t.Amount:
		return insufficient
	case to > math.MaxInt64-t.Amount:
		return overflow
	}
	s.exec("UPDATE accounts SET balance = ? WHERE id = ?", from-t.Amount, t.From)
	s.exec("UPDATE accounts SET balance = ? WHERE id = ?", to+t.Amount, t.To)
	if at.Version >= 2 { // the table comes with migration 2
		s.exec("INSERT INTO transfers (request, source, target, amount, memo, unix_time) VALUES (?, ?, ?, ?, ?, ?)",
			id, t.From, t.To, t.Amount, t.Memo, at.Time.Unix())
	}
	return done
}
