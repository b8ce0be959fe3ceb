/* SPDX-License-Identifier: Apache-2.0 */
/* Sending with view synchrony. */
#include <stdlib.h>
#include <string.h>
#include "flush_session.h"

/* The thread that holds `sending` orders this connection's messages against its FLUSH_OK: what the state allows when a
 * message is checked is still allowed when it is sent. */
static struct ev_fl *begin(mailbox mbox) {
	struct ev_fl *fl = ev_fl_hold(mbox);
	if (!fl)
		return NULL;
	ev_turn_take(fl, &fl->sending, true);
	pthread_mutex_lock(&fl->state);
	return fl;
}

/* Ends what begin began. The state is unlocked before a system call. */
static int end(struct ev_fl *fl, int result) {
	ev_turn_end(&fl->sending);
	ev_fl_release(fl);
	return result;
}

int FL_join(mailbox mbox, const char *group) {
	struct ev_fl *fl = begin(mbox);
	if (!fl)
		return ILLEGAL_SESSION;
	int error = fl->closed ? ILLEGAL_SESSION : ev_flush_join(&fl->machine, group);
	pthread_mutex_unlock(&fl->state);
	return end(fl, error ? error : SP_join(mbox, group));
}

int FL_leave(mailbox mbox, const char *group) {
	struct ev_fl *fl = begin(mbox);
	if (!fl)
		return ILLEGAL_SESSION;
	int error = fl->closed ? ILLEGAL_SESSION : ev_flush_leave(&fl->machine, group);
	pthread_mutex_unlock(&fl->state);
	return end(fl, error ? error : SP_leave(mbox, group));
}

int FL_flush(mailbox mbox, const char *group) {
	struct ev_reply reply;
	struct ev_fl *fl = ev_fl_hold(mbox);
	if (!fl)
		return ILLEGAL_SESSION;
	/* Allocate before the state changes: after that, the program cannot repeat the call. */
	struct ev_answer *spare = malloc(sizeof *spare);
	pthread_mutex_lock(&fl->state);
	int result = fl->closed ? ILLEGAL_SESSION : !spare ? SP_BUG : ev_flush_answer(&fl->machine, group, &reply);
	pthread_mutex_unlock(&fl->state);
	if (result == 0)
		result = ev_fl_answer(fl, &reply, &spare);
	free(spare);
	ev_fl_release(fl);
	return result;
}

/* ---- messages ---- */

/* Sends a message with the bytes of wrap behind its data. Returns the number of its own bytes. */
static int send_wrapped(mailbox mbox, service service_type, int num_groups, const ev_name *groups,
	const scatter *mess, struct ev_wrap *wrap) {
	scatter all;
	if (wrap->len > 0) {
		all.num_elements = mess->num_elements + 1;
		memcpy(all.elements, mess->elements, mess->num_elements * sizeof *mess->elements);
		all.elements[mess->num_elements] = (scat_element){wrap->tail, wrap->len};
		mess = &all;
	}
	int result = SP_multigroup_scat_multicast(mbox, service_type, num_groups, groups, wrap->type, mess);
	return result < 0 ? result : result - (int)wrap->len;
}

/* Sends to a group, or only to receivers if there are some. */
static int cast(mailbox mbox, service service_type, const char *group, int num_receivers, const ev_name *receivers,
	int16 mess_type, const scatter *mess) {
	struct ev_wrap wrap;
	ev_name name;
	if (mess->num_elements > FL_MAX_SCATTER_ELEMENTS)
		return ILLEGAL_MESSAGE;
	struct ev_fl *fl = begin(mbox);
	if (!fl)
		return ILLEGAL_SESSION;
	int result = fl->closed ? ILLEGAL_SESSION :
		ev_flush_cast(&fl->machine, service_type, group, num_receivers, receivers, mess_type, &wrap);
	pthread_mutex_unlock(&fl->state);
	if (result == 0 && receivers) {
		result = send_wrapped(mbox, service_type | SUBGROUP_CAST, num_receivers, receivers, mess, &wrap);
	} else if (result == 0) {
		ev_copy_name(name, group);
		result = send_wrapped(mbox, service_type, 1, (const ev_name *)&name, mess, &wrap);
	}
	return end(fl, result);
}

int FL_scat_multicast(mailbox mbox, service service_type, const char *group, int16 mess_type, const scatter *mess) {
	return cast(mbox, service_type, group, 0, NULL, mess_type, mess);
}

int FL_scat_subgroupcast(mailbox mbox, service service_type, const char *group, int num_receivers,
	char receivers[][MAX_GROUP_NAME], int16 mess_type, const scatter *mess) {
	if (num_receivers <= 0)
		return ILLEGAL_PARAM;
	return cast(mbox, service_type, group, num_receivers, (const ev_name *)receivers, mess_type, mess);
}

int FL_scat_unicast(mailbox mbox, service service_type, const char *group, const char *receiver, int16 mess_type,
	const scatter *mess) {
	ev_name name;
	if (strlen(receiver) >= MAX_GROUP_NAME)
		return ILLEGAL_RECEIVERS;
	ev_copy_name(name, receiver);
	return cast(mbox, service_type, group, 1, (const ev_name *)&name, mess_type, mess);
}

/* Describes data in one piece. */
static bool in_one_piece(scatter *all, int len, const char *mess) {
	all->num_elements = 1;
	all->elements[0] = (scat_element){(char *)mess, (size_t)len};
	return len >= 0;
}

int FL_multicast(mailbox mbox, service service_type, const char *group, int16 mess_type, int mess_len,
	const char *mess) {
	scatter all;
	if (!in_one_piece(&all, mess_len, mess))
		return ILLEGAL_PARAM;
	return FL_scat_multicast(mbox, service_type, group, mess_type, &all);
}

int FL_unicast(mailbox mbox, service service_type, const char *group, const char *receiver, int16 mess_type,
	int mess_len, const char *mess) {
	scatter all;
	if (!in_one_piece(&all, mess_len, mess))
		return ILLEGAL_PARAM;
	return FL_scat_unicast(mbox, service_type, group, receiver, mess_type, &all);
}

int FL_subgroupcast(mailbox mbox, service service_type, const char *group, int num_receivers,
	char receivers[][MAX_GROUP_NAME], int16 mess_type, int mess_len, const char *mess) {
	scatter all;
	if (!in_one_piece(&all, mess_len, mess))
		return ILLEGAL_PARAM;
	return FL_scat_subgroupcast(mbox, service_type, group, num_receivers, receivers, mess_type, &all);
}
