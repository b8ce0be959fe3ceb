/* SPDX-License-Identifier: Apache-2.0 */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "dial.h"
#include "mailbox.h"
#include "ready.h"

enum { TABLE_SIZE = 1 << 16 }; /* SP_connect returns REJECT_QUOTA for a socket with a larger number */

static _Atomic(struct ev_mailbox *) table[TABLE_SIZE];
static atomic_int table_end; /* the places from here on were never used */

static struct ev_mailbox *at(mailbox mbox) {
	return mbox >= 0 && mbox < TABLE_SIZE ? atomic_load_explicit(&table[mbox], memory_order_acquire) : NULL;
}

bool ev_ready(mailbox mbox) {
	struct ev_mailbox *box = at(mbox);
	return box && ev_input_waiting(&box->input) > 0;
}

/* ---- users ---- */

/* A free mailbox gets no users until it is opened again. */
static bool add_user(struct ev_mailbox *box) {
	int users = atomic_load(&box->users);
	while (users)
		if (atomic_compare_exchange_weak(&box->users, &users, users + 1))
			return true;
	return false;
}

struct ev_mailbox *ev_enter(mailbox mbox) {
	struct ev_mailbox *box = at(mbox);
	if (!box || !add_user(box))
		return NULL;
	if (!atomic_load(&box->closed))
		return box;
	ev_leave(box);
	return NULL;
}

void ev_leave(struct ev_mailbox *box) {
	if (atomic_fetch_sub(&box->users, 1) != 1)
		return;
	int fd = box->fd;
	ev_input_end(&box->input);
	ev_output_drop(&box->output);
	atomic_store(&box->free, true);
	close(fd); /* now the system may give the number to a new connection, which reuses the mailbox */
}

bool ev_mailbox_close(struct ev_mailbox *box) {
	if (atomic_exchange(&box->closed, true))
		return false;
	ev_leave(box); /* for the open connection; the caller is still a user */
	return true;
}

int ev_mailbox_fail(struct ev_mailbox *box, int error) {
	ev_last_attempt.result = 0; /* SP_error must not name the daemon of another connection */
	return atomic_exchange(&box->broken, true) ? NET_ERROR_ON_SESSION : error;
}

struct ev_mailbox *ev_hold(mailbox mbox) {
	struct ev_mailbox *box = ev_enter(mbox);
	if (box)
		atomic_fetch_add(&box->holders, 1);
	return box;
}

void ev_release(struct ev_mailbox *box) {
	atomic_fetch_sub(&box->holders, 1);
	ev_leave(box);
}

/* ---- fork ---- */

static pthread_mutex_t fork_lock = PTHREAD_MUTEX_INITIALIZER; /* one fork at a time */

/* Reports whether the number still belongs to the mailbox's socket. The program may have closed it, and reused it. */
static bool has_socket(const struct ev_mailbox *box) {
	struct stat status;
	return fstat(box->fd, &status) == 0 && status.st_dev == box->device && status.st_ino == box->inode;
}

/* A child may go on where its parent stopped, and several children may take turns. Therefore the socket must hold all
 * messages that were not received. A thread that is inside SP_receive keeps its lock, because it may wait for long. */
static void before_fork(void) {
	pthread_mutex_lock(&fork_lock);
	for (int i = 0; i < atomic_load(&table_end); i++) {
		struct ev_mailbox *box = ev_enter(i);
		if (!box)
			continue;
		if (pthread_mutex_trylock(&box->input.lock) == 0) {
			box->in_fork = true;
			if (has_socket(box))
				ev_input_give_back(box);
			else
				ev_input_start(&box->input, box->input.reading);
		} else {
			ev_leave(box);
		}
	}
}

static void after_fork_in_parent(void) {
	for (int i = 0; i < atomic_load(&table_end); i++) {
		struct ev_mailbox *box = at(i);
		if (box && box->in_fork) {
			box->in_fork = false;
			pthread_mutex_unlock(&box->input.lock);
			ev_leave(box);
		}
	}
	pthread_mutex_unlock(&fork_lock);
}

/* The child has only this thread, and none of the calls that others were in. */
static void after_fork_in_child(void) {
	for (int i = 0; i < atomic_load(&table_end); i++) {
		struct ev_mailbox *box = at(i);
		if (!box || !atomic_load(&box->users))
			continue;
		if (!box->in_fork)
			ev_input_start(&box->input, EV_READ_EXACTLY);
		box->in_fork = false;
		box->input.reading = EV_READ_EXACTLY;
		ev_input_new_lock(&box->input);
		ev_output_new_lock(&box->output);
		ev_output_start(&box->output);
		atomic_store(&box->users, 1 + atomic_load(&box->holders) + !atomic_load(&box->closed));
		ev_leave(box);
	}
	pthread_mutex_unlock(&fork_lock);
}

/* ---- opening ---- */

static void once(void) {
	pthread_atfork(before_fork, after_fork_in_parent, after_fork_in_child);
}

/* Returns a free mailbox for the socket. If the program closed the last socket of this number by itself, the mailbox
 * still counts as open. If a thread is inside a call, too, then the mailbox is lost. */
static struct ev_mailbox *free_mailbox(int fd) {
	struct ev_mailbox *box = at(fd);
	int only_open = 1;
	if (box && (atomic_load(&box->free) || atomic_compare_exchange_strong(&box->users, &only_open, 0)))
		return box;
	box = calloc(1, sizeof *box);
	if (box) {
		ev_input_new_lock(&box->input);
		ev_output_new_lock(&box->output);
		atomic_store(&table[fd], box);
	}
	return box;
}

bool ev_mailbox_open(int fd, bool tcp, const char own_name[EV_NAME]) {
	static pthread_once_t done = PTHREAD_ONCE_INIT;
	pthread_once(&done, once);
	struct stat status;
	struct ev_mailbox *box = fd < TABLE_SIZE && fstat(fd, &status) == 0 ? free_mailbox(fd) : NULL;
	if (!box)
		return false;
	box->fd = fd;
	box->device = status.st_dev;
	box->inode = status.st_ino;
	box->tcp = tcp;
	memcpy(box->own_name, own_name, EV_NAME);
	atomic_store(&box->holders, 0);
	atomic_store(&box->free, false);
	atomic_store(&box->closed, false);
	atomic_store(&box->broken, false);
	const char *ahead = getenv("EVENSONG_READ_AHEAD");
	ev_input_start(&box->input, ahead && !strcmp(ahead, "0") ? EV_READ_EXACTLY : EV_READ_AHEAD);
	ev_output_drop(&box->output); /* if the program closed the last socket by itself */
	ev_output_start(&box->output);
	atomic_store(&box->users, 1);

	int end = atomic_load(&table_end);
	while (end <= fd && !atomic_compare_exchange_weak(&table_end, &end, fd + 1)) {
	}
	return true;
}
