// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/json"
)

// A cursor walks through valid JSON once, without decoding its values.
type cursor struct {
	text []byte
	at   int
}

// peek skips white space and commas, and returns the next byte.
func (c *cursor) peek() byte {
	for c.text[c.at] <= ' ' || c.text[c.at] == ',' {
		c.at++
	}
	return c.text[c.at]
}

// enter moves into the next value if that begins with the bracket.
func (c *cursor) enter(bracket byte) bool {
	if c.peek() != bracket {
		return false
	}
	c.at++
	return true
}

// more reports whether the current object or array has another value. Otherwise the cursor leaves it.
func (c *cursor) more() bool { return !c.enter('}') && !c.enter(']') }

// key returns the next key of an object, and stops directly behind its colon.
func (c *cursor) key() []byte {
	quoted := c.skip()
	c.enter(':')
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1]
	}
	var name string
	_ = json.Unmarshal(quoted, &name) // the JSON is valid
	return []byte(name)
}

// skip moves behind the next value, and returns its text.
func (c *cursor) skip() []byte {
	first := c.peek()
	start := c.at
	c.at++
	switch first {
	case '"':
		c.skipString()
	case '{', '[':
		for c.more() {
			c.enter(':')
			c.skip()
		}
	default:
		for c.at < len(c.text) && !endsLiteral(c.text[c.at]) {
			c.at++
		}
	}
	return c.text[start:c.at]
}

func endsLiteral(b byte) bool { return b <= ' ' || b == ',' || b == '}' || b == ']' }

// skipString moves behind the next quote that is not escaped.
func (c *cursor) skipString() {
	for isEscaped := true; isEscaped; c.at++ {
		c.at += bytes.IndexByte(c.text[c.at:], '"')
		isEscaped = false
		for i := c.at - 1; c.text[i] == '\\'; i-- {
			isEscaped = !isEscaped
		}
	}
}
