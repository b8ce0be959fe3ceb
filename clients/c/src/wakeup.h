/* SPDX-License-Identifier: Apache-2.0 */
/* A condition variable that keeps no record of its waiters, so a signal handler may jump out of the wait. A jump out of
 * pthread_cond_wait can leave the mutex locked. Call both functions with the mutex. */
#ifndef EV_WAKEUP_H
#define EV_WAKEUP_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

struct ev_wakeup {
	atomic_uint count; /* of wake-ups; the kernel reads it without the mutex */
	bool wanted;       /* a thread began to wait after the last wake-up */
};

/* Unlocks the mutex, waits, and locks it again. It can return early: call it in a loop. */
void ev_wakeup_wait(struct ev_wakeup *wakeup, pthread_mutex_t *lock);

/* Wakes all threads that wait. */
void ev_wakeup_all(struct ev_wakeup *wakeup);

#endif
