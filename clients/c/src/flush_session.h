/* SPDX-License-Identifier: Apache-2.0 */
/* Connections of the flush layer. */
#ifndef EV_FLUSH_SESSION_H
#define EV_FLUSH_SESSION_H

#include <pthread.h>
#include "flush.h"

/* A lock that a thread holds in system calls. If the program jumps out of a call, from the handler of a signal, the
 * next call of this thread takes the lock over. */
struct ev_turn {
	pthread_mutex_t lock;
	_Atomic(const char *) owner; /* the thread that holds it: the address of a variable of its own */
};

/* An answer that waits for room in the socket. */
struct ev_answer {
	struct ev_answer *next;
	struct ev_reply reply;
};

/* A thread takes the locks in the order in which they stand here. */
struct ev_fl {
	struct ev_fl *next;
	mailbox mbox;
	struct ev_mailbox *box; /* held, so that no new connection gets the number before the last user is out */
	int users;

	struct ev_turn receiving; /* held in SP_receive; guards the memory of received */
	struct ev_turn sending;   /* held from the check of a message until it is sent */
	pthread_mutex_t state;    /* never held in a system call; guards what follows */
	bool closed;
	bool answering; /* a thread sends the answers */
	struct ev_answer *answers;
	bool waits; /* received is for the program */
	struct ev_flush machine;

	struct ev_message received;
	int max_groups, max_len; /* the memory of received */
};

/* Returns the connection of a mailbox, or NULL. Call ev_fl_release when done. */
struct ev_fl *ev_fl_hold(mailbox mbox);
void ev_fl_release(struct ev_fl *fl);

/* Takes a turn. Returns false if another thread has it and wait is false. */
bool ev_turn_take(struct ev_fl *fl, struct ev_turn *turn, bool wait);
void ev_turn_end(struct ev_turn *turn);

/* Sends an answer of the machine, but never waits for room in the socket. Returns 0 or an error.
 * An answer that must wait needs memory. It takes *spare and sets it to NULL, or allocates if *spare is NULL. */
int ev_fl_answer(struct ev_fl *fl, const struct ev_reply *reply, struct ev_answer **spare);

/* Ends a connection that the caller holds. Returns 0, or ILLEGAL_SESSION if it has ended before. */
int ev_fl_disconnect(struct ev_fl *fl);

#endif
