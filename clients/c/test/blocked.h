/* SPDX-License-Identifier: Apache-2.0 */
/* Waits until threads block in a call. A fixed pause cannot do that: on a busy machine, they may not even run. */
#ifndef BLOCKED_H
#define BLOCKED_H

#include <dirent.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* Returns how often the sleeping threads have gone to sleep, or -1 if a thread other than the caller is awake. */
static inline long count_sleeps(DIR *threads) {
	long sleeps = 0;
	int awake = 0;
	rewinddir(threads);
	for (struct dirent *thread; (thread = readdir(threads));) {
		char text[300], state = 'S';
		long switches = 0;
		snprintf(text, sizeof text, "/proc/self/task/%s/status", thread->d_name);
		FILE *status = thread->d_name[0] == '.' ? NULL : fopen(text, "r");
		if (!status)
			continue;
		while (fgets(text, sizeof text, status)) {
			sscanf(text, "State: %c", &state);
			sscanf(text, "voluntary_ctxt_switches: %ld", &switches);
		}
		fclose(status);
		if (state == 'S')
			sleeps += switches;
		else
			awake++;
	}
	return awake > 1 ? -1 : sleeps;
}

/* Returns when all other threads sleep. One can wake another during a count, so two counts must agree. Only Linux shows
 * its threads; other systems get a pause. */
static inline void await_blocked(void) {
	DIR *threads = opendir("/proc/self/task");
	if (!threads) {
		usleep(200000);
		return;
	}
	for (long before = -1, sleeps; (sleeps = count_sleeps(threads)) < 0 || sleeps != before; before = sleeps)
		usleep(1000);
	closedir(threads);
}

static inline void *alarm_blocked(void *thread) {
	pthread_t target = *(pthread_t *)thread;
	free(thread);
	await_blocked();
	pthread_kill(target, SIGALRM);
	return NULL;
}

/* Sends SIGALRM to the calling thread as soon as all threads block. */
static inline void alarm_when_blocked(void) {
	pthread_t watcher, *self = malloc(sizeof *self);
	if (!self)
		abort();
	*self = pthread_self();
	if (pthread_create(&watcher, NULL, alarm_blocked, self) != 0)
		abort();
	pthread_detach(watcher);
}

#endif
