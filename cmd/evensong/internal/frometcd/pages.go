// SPDX-License-Identifier: Apache-2.0

package frometcd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"

	"go.etcd.io/bbolt"

	"evensong/internal/backup"
)

// bbolt trusts its pages. A wrong offset makes it read other memory, and a cycle makes it allocate without end. Its own
// check does the same. So this file checks all pages that bbolt will follow, without mapping them.
//
//	page      ID 8 · kind 2 · elements 2 · further pages 4 · the elements, and then their keys and values
//	branch    for each element: offset 4 · key length 4 · child 8
//	leaf      for each element: flags 4 · offset 4 · key length 4 · value length 4
//	meta      magic 4 · version 4 · page size 4 · flags 4 · root 8 · sequence 8 · free list 8 · pages 8 ·
//	          transaction 8 · FNV-1a 8
//	bucket    a value: root 8 · sequence 8 · a leaf page, if the root is zero
//
// An offset counts from its element.

const (
	magic       = 0xed0cdaed
	fileVersion = 2

	pageHeaderBytes   = 16
	elementBytes      = 16
	bucketHeaderBytes = 16
	metaBytes         = 64

	branchPage = 1
	leafPage   = 2
	bucketFlag = 1

	// bbolt finds the second meta page only for these sizes of pages.
	leastPageBytes = 1 << 10
	mostPageBytes  = 16 << 20
	// usualPageBytes is what the checker reads at once. It skips long values.
	usualPageBytes = 4 << 10
	mostKeyBytes   = bbolt.MaxKeySize
	// mostValueBytes bounds the memory for one row. It is far above the values that daemons accept.
	mostValueBytes = 256 << 20
	// mostDepth bounds the depth of a page, counted through all enclosing buckets. Real databases stay far below it.
	mostDepth = 64
)

// order is the byte order of a database, which is that of its host.
var order = binary.NativeEndian

// meta describes the newest state of a database.
type meta struct {
	pageBytes   int64
	root, pages uint64
	transaction uint64
}

// readMeta reads both meta pages. bbolt would ignore a damaged one, and silently show an older state.
func readMeta(f io.ReaderAt, size int64) (meta, error) {
	m, err := readMetaAt(f, 0)
	if err != nil {
		return m, err
	}
	second, err := readMetaAt(f, m.pageBytes)
	switch {
	case err != nil:
		return m, err
	case second.pageBytes != m.pageBytes:
		return m, damaged("its meta pages disagree")
	case second.transaction > m.transaction:
		m = second
	}
	if max(m.pages, 2) > uint64(size/m.pageBytes) {
		return m, errTruncated
	}
	return m, nil
}

func readMetaAt(f io.ReaderAt, at int64) (meta, error) {
	b := make([]byte, metaBytes)
	_, err := f.ReadAt(b, at+pageHeaderBytes)
	if err == io.EOF {
		err = errTruncated
	}
	if err != nil {
		return meta{}, err
	}
	m := meta{
		pageBytes: int64(order.Uint32(b[8:])), root: order.Uint64(b[16:]), pages: order.Uint64(b[40:]),
		transaction: order.Uint64(b[48:]),
	}
	sum := fnv.New64a()
	sum.Write(b[:56])
	isWhole := order.Uint32(b) == magic && order.Uint32(b[4:]) == fileVersion && order.Uint64(b[56:]) == sum.Sum64()
	hasUsualPages := m.pageBytes >= leastPageBytes && m.pageBytes <= mostPageBytes && m.pageBytes&(m.pageBytes-1) == 0
	if !isWhole || !hasUsualPages {
		return m, damaged("a meta page is invalid")
	}
	return m, nil
}

// A checker walks the trees of a database. It reads each page once, so its time is linear in the file's size.
type checker struct {
	meta
	ctx context.Context
	file
	seen []bool // by page
}

// A file is a database without its checksum.
type file struct {
	io.ReaderAt
	size     int64
	progress *backup.Progress // counts the bytes of the pages
}

// A tree is the state of the walk through one bucket.
type tree struct {
	last []byte // the highest key so far
	next []byte // not nil: the next key of a leaf must not be lower

	visit func(key, value []byte) error // not nil: it gets each row
}

// walkPages calls visit for the rows of the bucket with a root page. Zero means the database's root. It returns an
// error unless bbolt can read the bucket safely, and finds each key by a search.
func walkPages(ctx context.Context, f file, root uint64, visit func(key, value []byte) error) error {
	m, err := readMeta(f, f.size)
	if err != nil {
		return err
	}
	c := &checker{meta: m, ctx: ctx, file: f, seen: make([]bool, m.pages)}
	return c.page(cmp.Or(root, m.root), &tree{visit: visit}, 0)
}

// page checks a page with all pages below it.
func (c *checker) page(id uint64, t *tree, depth int) error {
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	if id < 2 || id >= c.pages {
		return damaged("it refers to the page %d, which it lacks", id)
	}
	at := int64(id) * c.pageBytes
	header, err := read(c.file, at, pageHeaderBytes)
	if err != nil {
		return err
	}
	pages := 1 + uint64(order.Uint32(header[12:]))
	if order.Uint64(header) != id || pages > c.pages-id {
		return damaged("the page %d has a wrong header", id)
	}
	for i := id; i < id+pages; i++ {
		if c.seen[i] {
			return damaged("it uses the page %d twice", i)
		}
		c.seen[i] = true
	}
	c.progress.Add(int(min(int64(pages)*c.pageBytes, mostValueBytes)))
	return c.node(id, io.NewSectionReader(c.file, at, int64(pages)*c.pageBytes), t, depth)
}

// node checks the elements of a page, or of a bucket inside the page with that ID.
func (c *checker) node(id uint64, page *io.SectionReader, t *tree, depth int) error {
	wrong := func(what string) error { return damaged("the page %d has %s", id, what) }
	if depth > mostDepth {
		return wrong("too many parents")
	}
	head, err := read(page, 0, min(page.Size(), usualPageBytes))
	if err != nil {
		return err
	}
	part := func(at, length int64) ([]byte, error) {
		if at+length <= int64(len(head)) {
			return head[at : at+length], nil
		}
		return read(page, at, length)
	}
	kind := order.Uint16(head[8:])
	count := int64(order.Uint16(head[10:]))
	used := pageHeaderBytes + count*elementBytes
	isBranch := kind == branchPage && count > 0
	mayBeEmpty := t.last == nil && t.next == nil // only a root
	isLeaf := kind == leafPage && (count > 0 || mayBeEmpty)
	if !isBranch && !isLeaf || used > page.Size() {
		return wrong("a wrong header")
	}
	elements, err := part(pageHeaderBytes, count*elementBytes)
	for i := int64(0); i < count && err == nil; i++ {
		e := readElement(elements[i*elementBytes:], isBranch)
		at := pageHeaderBytes + i*elementBytes + e.offset
		hasValidKey := e.keyBytes != 0 && e.keyBytes <= mostKeyBytes
		isInPlace := at == used && at+e.keyBytes+e.valueBytes <= page.Size()
		if !hasValidKey || !isInPlace {
			return wrong("an element outside its place")
		}
		used = at + e.keyBytes + e.valueBytes
		var key []byte
		key, err = part(at, e.keyBytes)
		switch {
		case err != nil:
		case bytes.Compare(key, t.last) <= 0 || bytes.Compare(key, t.next) < 0:
			return wrong("keys out of order")
		case isBranch:
			t.next = key
			err = c.page(e.child, t, depth+1)
		case e.flags&bucketFlag != 0:
			t.last = key
			err = c.bucket(id, io.NewSectionReader(page, at+e.keyBytes, e.valueBytes), depth+1)
		case t.visit == nil:
			t.last = key
		case e.valueBytes > mostValueBytes:
			return fmt.Errorf("the page %d has a value of %d bytes, which no daemon accepts", id, e.valueBytes)
		default:
			t.last = key
			var value []byte
			value, err = part(at+e.keyBytes, e.valueBytes)
			if err == nil {
				err = t.visit(key, value)
			}
		}
	}
	return err
}

// bucket checks the value of a bucket in the page with an ID.
func (c *checker) bucket(id uint64, value *io.SectionReader, depth int) error {
	if value.Size() < bucketHeaderBytes {
		return damaged("the page %d has a short bucket", id)
	}
	head, err := read(value, 0, min(value.Size(), bucketHeaderBytes+pageHeaderBytes))
	if err != nil {
		return err
	}
	root := order.Uint64(head)
	if root != 0 {
		return c.page(root, &tree{}, depth)
	}
	inline := head[bucketHeaderBytes:]
	if len(inline) < pageHeaderBytes || order.Uint16(inline[8:]) != leafPage {
		return damaged("the page %d has a bucket without a leaf", id)
	}
	return c.node(id, io.NewSectionReader(value, bucketHeaderBytes, value.Size()-bucketHeaderBytes), &tree{}, depth)
}

// An element is an element of a branch or of a leaf.
type element struct {
	offset, keyBytes, valueBytes int64
	flags                        uint32
	child                        uint64
}

func readElement(b []byte, isBranch bool) element {
	number := func(i int) int64 { return int64(order.Uint32(b[4*i:])) }
	if isBranch {
		return element{offset: number(0), keyBytes: number(1), child: order.Uint64(b[8:])}
	}
	return element{flags: order.Uint32(b), offset: number(1), keyBytes: number(2), valueBytes: number(3)}
}

func read(f io.ReaderAt, at, length int64) ([]byte, error) {
	b := make([]byte, length)
	_, err := f.ReadAt(b, at)
	return b, err
}
