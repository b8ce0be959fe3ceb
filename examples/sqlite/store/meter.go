// SPDX-License-Identifier: Apache-2.0

package store

/*
#include <stdint.h>
#include <stdlib.h>

// The driver links SQLite, but does not offer these functions.
void sqlite3_progress_handler(void *db, int steps, int (*call)(void *), void *arg);
void *sqlite3_update_hook(void *db, void (*call)(void *, int, const char *, const char *, long long), void *arg);
int sqlite3_stmt_status(void *statement, int counter, int reset);
long long sqlite3_total_changes64(void *db);
int sqlite3_db_status(void *db, int counter, int *current, int *highest, int reset);
int sqlite3_db_config(void *db, int option, ...);
enum { STMTSTATUS_VM_STEP = 4, DBSTATUS_DEFERRED_FKS = 10, DBCONFIG_ENABLE_FKEY = 1002 };

enum { MAX_STEPS = 50000000, INTERVAL = 1000 };

typedef struct { long long rough, exact; int isOn, isCanceled, hasLastRowid; } meter;

static int progress(void *arg) {
	meter *m = arg;
	return __atomic_load_n(&m->isCanceled, __ATOMIC_RELAXED) || (m->isOn && (m->rough += INTERVAL) > 2 * MAX_STEPS);
}

static void changed(void *m, int action, const char *database, const char *table, long long rowid) {
	((meter *)m)->hasLastRowid |= rowid == INT64_MAX;
}

static meter *attach(void *db) {
	meter *m = calloc(1, sizeof *m);
	sqlite3_progress_handler(db, INTERVAL, progress, m);
	sqlite3_update_hook(db, changed, m);
	return m;
}

static int hasDeferredViolation(void *db) {
	int current, highest;
	sqlite3_db_status(db, DBSTATUS_DEFERRED_FKS, &current, &highest, 0);
	return current;
}

static void setForeignKeys(void *db, int on) { sqlite3_db_config(db, DBCONFIG_ENABLE_FKEY, on, (int *)0); }
*/
import "C"

import (
	"sync/atomic"
	"unsafe"
)

// A meter bounds a Statement by the steps of SQLite's virtual machine, because a timeout would differ between the
// members. MAX_STEPS takes about a second.
//
// The count of SQLite's progress handler depends on its caches. So that handler only interrupts far beyond the limit,
// and the exact count of the finished statements decides.
//
// The meter also refuses the largest rowid, after which SQLite would choose random ones.
type meter struct{ c *C.meter }

func newMeter(db unsafe.Pointer) meter { return meter{C.attach(db)} }

// free must follow the Close of the connection.
func (m meter) free() { C.free(unsafe.Pointer(m.c)) }

func (m meter) reset() { *m.c = C.meter{} }

// cancel interrupts all statements until reset. Another goroutine may call it.
func (m meter) cancel() { atomic.StoreInt32((*int32)(&m.c.isCanceled), 1) }

// run runs a statement, and counts its steps.
func (m meter) run(s *stmt, args []any) error {
	m.c.isOn = 1
	err := s.run(args, nil)
	m.c.isOn = 0
	m.c.exact += C.longlong(C.sqlite3_stmt_status(s.handle, C.STMTSTATUS_VM_STEP, 1))
	return err
}

func (m meter) isExceeded() bool { return m.c.exact > C.MAX_STEPS || m.c.hasLastRowid != 0 }

// changes counts the rows that the connection has ever changed.
func (c *conn) changes() int64 { return int64(C.sqlite3_total_changes64(c.db)) }

// hasDeferredViolation reports whether a deferred foreign key would fail COMMIT.
func (c *conn) hasDeferredViolation() bool { return C.hasDeferredViolation(c.db) != 0 }

// Unlike the pragma, these also work within a transaction.
func (c *conn) enableForeignKeys()  { C.setForeignKeys(c.db, 1) }
func (c *conn) disableForeignKeys() { C.setForeignKeys(c.db, 0) }
