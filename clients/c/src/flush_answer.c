/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the answers of the flush protocol. The thread that receives must not wait for room in the socket: a daemon that
 * blocks senders for a slow client reads from this one only after it has received. */
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include "flush_session.h"

static int send_reply(mailbox mbox, const struct ev_reply *reply) {
	if (reply->kind == EV_SEND_LEAVE)
		return SP_leave(mbox, reply->group);
	int result = SP_multicast(mbox, FIFO_MESS, reply->group, reply->type, sizeof reply->id, (const char *)&reply->id);
	return result < 0 ? result : 0;
}

/* Sends the waiting answers behind the message that another thread is sending. */
static void *send_answers(void *connection) {
	struct ev_fl *fl = connection;
	ev_turn_take(fl, &fl->sending, true);
	pthread_mutex_lock(&fl->state);
	while (fl->answers) {
		struct ev_answer *answer = fl->answers;
		fl->answers = answer->next;
		pthread_mutex_unlock(&fl->state);
		send_reply(fl->mbox, &answer->reply);
		free(answer);
		pthread_mutex_lock(&fl->state);
	}
	fl->answering = false;
	pthread_mutex_unlock(&fl->state);
	ev_turn_end(&fl->sending);
	ev_fl_release(fl);
	return NULL;
}

/* Starts a thread that takes no signals of the program. */
static void start_answering(struct ev_fl *fl) {
	pthread_t thread;
	sigset_t all, before;
	if (!ev_fl_hold(fl->mbox)) /* for the thread; another one has disconnected */
		return;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	int error = pthread_create(&thread, NULL, send_answers, fl);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	if (error)
		send_answers(fl);
	else
		pthread_detach(thread);
}

/* Leaves an answer to a thread of its own. Uses the memory in *spare if there is some. */
static int send_later(struct ev_fl *fl, const struct ev_reply *reply, struct ev_answer **spare) {
	struct ev_answer *answer = *spare ? *spare : malloc(sizeof *answer), **last = &fl->answers;
	if (!answer)
		return SP_BUG;
	*spare = NULL;
	*answer = (struct ev_answer){NULL, *reply};
	pthread_mutex_lock(&fl->state);
	while (*last)
		last = &(*last)->next;
	*last = answer;
	bool start = !fl->answering;
	fl->answering = true;
	pthread_mutex_unlock(&fl->state);
	if (start)
		start_answering(fl);
	return 0;
}

int ev_fl_answer(struct ev_fl *fl, const struct ev_reply *reply, struct ev_answer **spare) {
	if (reply->kind == EV_NOTHING)
		return 0;
	if (!ev_turn_take(fl, &fl->sending, false))
		return send_later(fl, reply, spare);
	struct pollfd socket = {.fd = fl->mbox, .events = POLLOUT};
	pthread_mutex_lock(&fl->state);
	bool first = !fl->answering;
	pthread_mutex_unlock(&fl->state);
	bool now = first && poll(&socket, 1, 0) > 0;
	int result = now ? send_reply(fl->mbox, reply) : 0;
	ev_turn_end(&fl->sending);
	return now ? result : send_later(fl, reply, spare);
}
