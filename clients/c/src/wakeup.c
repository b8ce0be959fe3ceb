/* SPDX-License-Identifier: Apache-2.0 */
#include <limits.h>
#include <time.h>
#include <unistd.h>
#include "wakeup.h"
#ifdef __linux__
#include <sys/syscall.h>
#endif

#if defined(__linux__) && defined(SYS_futex)

enum { WAIT_PRIVATE = 128, WAKE_PRIVATE = 129 }; /* futex(2); not every system has the kernel's headers installed */

static void sleep_while(atomic_uint *word, unsigned value) {
	syscall(SYS_futex, word, WAIT_PRIVATE, value, NULL);
}

static void wake_sleepers(atomic_uint *word) {
	syscall(SYS_futex, word, WAKE_PRIVATE, INT_MAX);
}

#else /* POSIX has no such call, so the waiter polls. Its pauses grow from 20 microseconds to 5 milliseconds. */

static void sleep_while(atomic_uint *word, unsigned value) {
	for (long pause_ns = 20000; atomic_load(word) == value; pause_ns *= pause_ns < 5000000 ? 2 : 1)
		nanosleep(&(struct timespec){0, pause_ns}, NULL);
}

static void wake_sleepers(atomic_uint *word) {
	(void)word;
}

#endif

void ev_wakeup_wait(struct ev_wakeup *wakeup, pthread_mutex_t *lock) {
	unsigned count = atomic_load(&wakeup->count);
	wakeup->wanted = true;
	pthread_mutex_unlock(lock);
	sleep_while(&wakeup->count, count);
	pthread_mutex_lock(lock);
}

void ev_wakeup_all(struct ev_wakeup *wakeup) {
	if (!wakeup->wanted)
		return;
	wakeup->wanted = false;
	atomic_fetch_add(&wakeup->count, 1);
	wake_sleepers(&wakeup->count);
}
