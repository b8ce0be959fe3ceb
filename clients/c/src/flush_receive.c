/* SPDX-License-Identifier: Apache-2.0 */
/* Receiving with view synchrony. The protocol runs in these calls: a member that does not receive holds up the next
 * view of its groups. */
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include "flush_session.h"
#include "pieces.h"
#include "ready.h"

/* The caller's output buffers. */
struct target {
	service *service;
	char *sender;
	int max_groups;
	int *num_groups;
	ev_name *groups;
	int16 *type;
	int *endian_mismatch;
	struct ev_pieces data;
	int max_len; /* the size of data; -1 for a negative size, in which no message fits */
	int *more;
};

/* ---- from the library to the program ---- */

/* Passes a message to the program. Returns the result of FL_receive. *taken tells whether the program has it: without
 * DROP_RECV, a message that does not fit stays. */
static int deliver(const struct target *to, const struct ev_message *message, bool *taken) {
	int num_groups = message->num_groups;
	bool groups_short = num_groups > to->max_groups, data_short = message->len > to->max_len;
	*taken = (*to->service & DROP_RECV) || !(groups_short || data_short);
	*to->service = message->service;
	memcpy(to->sender, message->sender, MAX_GROUP_NAME);
	*to->type = message->type;
	if (*taken) {
		int copied = groups_short ? to->max_groups : num_groups;
		if (copied > 0)
			memcpy(to->groups, message->groups, (size_t)copied * MAX_GROUP_NAME);
		ev_pieces_store(&to->data, 0, message->data, (size_t)message->len); /* as much as fits */
		*to->num_groups = groups_short ? -num_groups : num_groups;
		*to->endian_mismatch = message->endian_mismatch;
	} else {
		*to->num_groups = groups_short ? -num_groups : 0;
		*to->endian_mismatch = data_short ? -message->len : 0;
	}
	return groups_short ? GROUPS_TOO_SHORT : data_short ? BUFFER_TOO_SHORT : message->len;
}

static int count_waiting(const struct ev_fl *fl) {
	return fl->machine.ready.count + fl->waits;
}

/* Passes the next message that the library holds to the program, or returns WOULD_BLOCK. */
static int next(struct ev_fl *fl, const struct target *to) {
	int result = WOULD_BLOCK;
	bool taken;
	pthread_mutex_lock(&fl->state);
	if (fl->closed) {
		result = ILLEGAL_SESSION;
	} else if (fl->waits) {
		result = deliver(to, &fl->received, &taken);
		fl->waits = !taken;
	} else if (fl->machine.ready.first) {
		const struct ev_message *message = &fl->machine.ready.first->message;
		result = deliver(to, message, &taken);
		if (taken) {
			ev_flush_received(&fl->machine, message);
			ev_queue_pop(&fl->machine.ready);
		}
	}
	if (result >= 0)
		*to->more = count_waiting(fl);
	pthread_mutex_unlock(&fl->state);
	return result;
}

/* ---- from the daemon to the library ---- */

/* Makes room for a message, and for one more group (see ev_flush_take). */
static bool grow(struct ev_fl *fl, int num_groups, int len) {
	struct ev_message *m = &fl->received;
	if (num_groups > fl->max_groups || !m->groups) {
		ev_name *groups = realloc(m->groups, ((size_t)num_groups + 1) * sizeof *groups);
		if (!groups)
			return false;
		m->groups = groups;
		fl->max_groups = num_groups;
	}
	if (len > fl->max_len || !m->data) {
		char *data = realloc(m->data, (size_t)len + 1);
		if (!data)
			return false;
		m->data = data;
		fl->max_len = len;
	}
	return true;
}

/* Receives a message of the daemon into the connection's memory. Returns 0 or an error. */
static int receive(struct ev_fl *fl) {
	enum { FEW_GROUPS = 100, SHORT = 4096 };
	struct ev_message *m = &fl->received;
	if (!m->data && !grow(fl, FEW_GROUPS, SHORT))
		return SP_BUG;
	for (;;) {
		m->service = 0;
		m->len = SP_receive(fl->mbox, &m->service, m->sender, fl->max_groups, &m->num_groups, m->groups, &m->type,
			&m->endian_mismatch, fl->max_len, m->data);
		if (m->len >= 0)
			return 0;
		if (m->len != BUFFER_TOO_SHORT && m->len != GROUPS_TOO_SHORT)
			return m->len;
		if (!grow(fl, m->num_groups < 0 ? -m->num_groups : 0, m->endian_mismatch < 0 ? -m->endian_mismatch : 0))
			return SP_BUG;
	}
}

/* Takes one message of the daemon. Returns 0 or an error. */
static int advance(struct ev_fl *fl) {
	struct ev_reply reply;
	struct ev_answer *spare = NULL;
	int error = receive(fl);
	if (error)
		return error;
	pthread_mutex_lock(&fl->state);
	fl->waits = ev_flush_take(&fl->machine, &fl->received, &reply);
	bool broken = fl->machine.broken;
	pthread_mutex_unlock(&fl->state);
	/* Without memory, the answer is lost, and the group would wait for it. Other errors come back from SP_receive. */
	return ev_fl_answer(fl, &reply, &spare) == SP_BUG || broken ? SP_BUG : 0;
}

static bool is_readable(mailbox mbox) {
	struct pollfd readable = {.fd = mbox, .events = POLLIN};
	return ev_ready(mbox) || poll(&readable, 1, 0) > 0;
}

static int wait_for_message(struct ev_fl *fl, const struct target *to, bool block) {
	int result;
	while ((result = next(fl, to)) == WOULD_BLOCK) {
		if (!block && !is_readable(fl->mbox))
			break;
		int error = advance(fl);
		if (error)
			return error;
	}
	return result;
}

static int receive_into(mailbox mbox, const struct target *to) {
	struct ev_fl *fl = ev_fl_hold(mbox);
	if (!fl)
		return ILLEGAL_SESSION;
	bool block = !(*to->service & DONT_BLOCK);
	int result = next(fl, to);
	if (result == WOULD_BLOCK && ev_turn_take(fl, &fl->receiving, block)) {
		result = wait_for_message(fl, to, block);
		ev_turn_end(&fl->receiving);
	}
	if (result == WOULD_BLOCK)
		*to->more = 0;
	if (result == CONNECTION_CLOSED || result == NET_ERROR_ON_SESSION || result == ILLEGAL_SESSION || result == SP_BUG)
		ev_fl_disconnect(fl);
	ev_fl_release(fl);
	return result;
}

/* ---- the calls ---- */

int FL_scat_receive(mailbox mbox, service *service_type, char sender[MAX_GROUP_NAME], int max_groups, int *num_groups,
	char groups[][MAX_GROUP_NAME], int16 *mess_type, int *endian_mismatch, scatter *mess, int *more_mess) {
	if (mess->num_elements > MAX_CLIENT_SCATTER_ELEMENTS)
		return ILLEGAL_MESSAGE;
	const struct ev_pieces data = {mess->elements, mess->num_elements};
	ptrdiff_t size = ev_pieces_length(&data);
	struct target to = {service_type, sender, max_groups, num_groups, groups, mess_type, endian_mismatch, data,
		size > INT_MAX ? INT_MAX : (int)size, more_mess};
	return receive_into(mbox, &to);
}

int FL_receive(mailbox mbox, service *service_type, char sender[MAX_GROUP_NAME], int max_groups, int *num_groups,
	char groups[][MAX_GROUP_NAME], int16 *mess_type, int *endian_mismatch, int max_mess_len, char *mess,
	int *more_mess) {
	const scat_element whole = {mess, max_mess_len < 0 ? 0 : (size_t)max_mess_len};
	struct target to = {service_type, sender, max_groups, num_groups, groups, mess_type, endian_mismatch, {&whole, 1},
		max_mess_len, more_mess};
	return receive_into(mbox, &to);
}

int FL_more_msgs(mailbox mbox) {
	struct ev_fl *fl = ev_fl_hold(mbox);
	if (!fl)
		return ILLEGAL_SESSION;
	pthread_mutex_lock(&fl->state);
	int count = count_waiting(fl);
	pthread_mutex_unlock(&fl->state);
	ev_fl_release(fl);
	return count;
}

int FL_poll(mailbox mbox) {
	struct ev_fl *fl = ev_fl_hold(mbox);
	if (!fl)
		return ILLEGAL_SESSION;
	pthread_mutex_lock(&fl->state);
	size_t held = fl->machine.ready.bytes + (fl->waits ? ev_message_bytes(&fl->received) : 0);
	pthread_mutex_unlock(&fl->state);
	ev_fl_release(fl);
	int unread = SP_poll(mbox);
	if (held == 0)
		return unread;
	size_t all = held + (size_t)(unread > 0 ? unread : 0);
	return all < INT_MAX ? (int)all : INT_MAX;
}
