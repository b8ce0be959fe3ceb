// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"os"

	sqlite "github.com/mattn/go-sqlite3"
)

const (
	maxReaders     = 8        // further queries wait
	maxResultBytes = 64 << 20 // a larger result is an error
)

// Query runs exactly one statement on the last commit. Call Latest first to make that linearizable.
//
// A value is nil, an int64, a float64, a string or a []byte, as SQLite has stored it. An infinity is the [json.Number]
// 9e999 or -9e999, as in SQLite's own JSON.
func (s *Store) Query(ctx context.Context, q Statement) (table [][]any, err error) {
	s.files.RLock()
	defer s.files.RUnlock()
	if s.writer == nil {
		return nil, os.ErrClosed
	}
	var c *conn
	select {
	case c = <-s.readers:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { s.readers <- c }()
	if c == nil {
		c, err = openReader(s.path)
	}
	if err != nil {
		return nil, err
	}
	canceled := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		c.meter.cancel()
		close(canceled)
	})
	table, err = c.query(q)
	if !stop() {
		<-canceled
		c.meter.reset()
	}
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	return table, nil
}

func openReader(path string) (*conn, error) {
	c, err := connect(path)
	if err != nil {
		return nil, err
	}
	c.driver.SetLimit(sqlite.SQLITE_LIMIT_LENGTH, maxRowBytes)
	// A query must change neither the file nor its connection. After BEGIN, later queries would read old data.
	c.driver.RegisterAuthorizer(func(action int, _, _, _ string) int {
		if reading.has(action) {
			return sqlite.SQLITE_OK
		}
		return sqlite.SQLITE_DENY
	})
	return c, nil
}

func (c *conn) query(q Statement) ([][]any, error) {
	const valueBytes = 32 // about the memory of a value without its content
	table, bytes := [][]any{}, 0
	err := c.each(c.users, q.SQL, sqlValues(q.Args), func(row []any) error {
		for i, value := range row {
			bytes += valueBytes
			switch v := value.(type) {
			case string:
				bytes += len(v)
			case []byte:
				bytes += len(v)
			case float64:
				if math.IsInf(v, 1) {
					row[i] = json.Number("9e999")
				} else if math.IsInf(v, -1) {
					row[i] = json.Number("-9e999")
				}
			}
		}
		if bytes > maxResultBytes {
			return errors.New("the result exceeds 64 MiB; ask for fewer rows")
		}
		table = append(table, row)
		return nil
	})
	return table, err
}
