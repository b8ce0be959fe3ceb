/* SPDX-License-Identifier: Apache-2.0 */
/* Sends messages. When a call returns, the kernel has the message. Over TCP, it can still be lost if the program ends
 * without SP_disconnect.
 * Threads that send at the same time share system calls: one writes the messages of all that wait.
 * A signal handler may jump out of a call that waits. Therefore no shared structure points to a caller's memory. */
#ifndef EV_OUTPUT_H
#define EV_OUTPUT_H

#include <pthread.h>
#include <stdbool.h>
#include <sys/uio.h>
#include "wakeup.h"

struct ev_mailbox;

/* A copy of a message that waits while another thread writes. */
struct ev_outgoing {
	struct ev_outgoing *next;
	size_t size;
	char bytes[];
};

struct ev_output {
	pthread_mutex_t lock; /* for all below; no thread has it while it waits for the socket */
	struct ev_wakeup written;
	bool writing;
	pthread_t writer; /* if writing */
	struct ev_outgoing *first, *last;
	unsigned long long queued, sent; /* messages that entered the queue, and those of them that the kernel has */
};

void ev_output_new_lock(struct ev_output *output);

/* Prepares for a new connection, or for a new process. */
void ev_output_start(struct ev_output *output);

/* Frees the messages that wait. */
void ev_output_drop(struct ev_output *output);

/* Sends a message of at most EV_MAX_PARTS parts, which it may change. Returns 0 or an error. */
enum { EV_MAX_PARTS = 128 };
int ev_output_send(struct ev_mailbox *box, struct iovec *parts, int count);

#endif
