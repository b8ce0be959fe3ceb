// SPDX-License-Identifier: Apache-2.0

package store

/*
#include <stdint.h>
#include <stdlib.h>

// The driver links SQLite, but does not offer these functions.
void sqlite3_progress_handler(void *db, int steps, int (*call)(void *), void *arg);
int sqlite3_trace_v2(void *db, unsigned events, int (*call)(unsigned, void *, void *, void *), void *arg);
void *sqlite3_update_hook(void *db, void (*call)(void *, int, const char *, const char *, long long), void *arg);
int sqlite3_stmt_status(void *statement, int counter, int reset);
long long sqlite3_total_changes64(void *db);
enum { TRACE_PROFILE = 2, STMTSTATUS_VM_STEP = 4 };

enum { MAX_STEPS = 50000000, INTERVAL = 1000 };

typedef struct { void *db; long long changes, rough, exact; int hasLastRowid; } meter;

static int progress(void *m) { return (((meter *)m)->rough += INTERVAL) > 2 * MAX_STEPS; }

static int finished(unsigned event, void *m, void *statement, void *time) {
	((meter *)m)->exact += sqlite3_stmt_status(statement, STMTSTATUS_VM_STEP, 1);
	return 0;
}

static void changed(void *m, int action, const char *database, const char *table, long long rowid) {
	((meter *)m)->hasLastRowid |= rowid == INT64_MAX;
}

static meter *attach(void *db) {
	meter *m = calloc(1, sizeof *m);
	m->db = db;
	sqlite3_trace_v2(db, TRACE_PROFILE, finished, m);
	sqlite3_update_hook(db, changed, m);
	return m;
}

static void start(meter *m) {
	*m = (meter){m->db, sqlite3_total_changes64(m->db)};
	sqlite3_progress_handler(m->db, INTERVAL, progress, m);
}

static long long stop(meter *m) {
	sqlite3_progress_handler(m->db, 0, NULL, NULL);
	return sqlite3_total_changes64(m->db) - m->changes;
}
*/
import "C"

import (
	"reflect"
	"unsafe"

	sqlite "github.com/mattn/go-sqlite3"
)

// A meter bounds a Statement by the steps of SQLite's virtual machine, because a timeout would differ between the
// members. MAX_STEPS takes about a second.
//
// The count of SQLite's progress handler depends on its caches. So that handler only interrupts far beyond the limit,
// and the exact count of the finished statements decides.
//
// The meter also refuses the largest rowid, after which SQLite would choose random ones.
type meter struct{ c *C.meter }

func newMeter(conn *sqlite.SQLiteConn) *meter {
	db := reflect.ValueOf(conn).Elem().FieldByName("db").UnsafePointer()
	return &meter{C.attach(db)}
}

// free must follow the Close of the connection.
func (m *meter) free() { C.free(unsafe.Pointer(m.c)) }

func (m *meter) start() { C.start(m.c) }

// stop returns the number of rows that have changed since start.
func (m *meter) stop() (rows int64, isWithinLimits bool) {
	rows = int64(C.stop(m.c))
	return rows, m.c.exact <= C.MAX_STEPS && m.c.hasLastRowid == 0
}
