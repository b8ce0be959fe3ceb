/* SPDX-License-Identifier: Apache-2.0 */
#include <stdlib.h>
#include <string.h>
#include "mailbox.h"
#include "socket.h"

/* The most messages in the queue. Further senders wait for room. */
enum { MAX_QUEUED = EV_MAX_PARTS };

void ev_output_new_lock(struct ev_output *output) {
	pthread_mutex_init(&output->lock, NULL);
}

void ev_output_start(struct ev_output *output) {
	output->writing = false;
	output->first = output->last = NULL;
	output->queued = output->sent = 0;
}

static void drop_first(struct ev_output *output) {
	struct ev_outgoing *message = output->first;
	output->first = message->next;
	free(message);
}

void ev_output_drop(struct ev_output *output) {
	while (output->first)
		drop_first(output);
}

static int write_parts(struct ev_mailbox *box, struct iovec *parts, int count) {
	if (atomic_load(&box->broken))
		return NET_ERROR_ON_SESSION;
	if (ev_socket_write(box->fd, parts, count))
		return 0;
	return ev_mailbox_fail(box, CONNECTION_CLOSED);
}

/* Writes as the only writer. Begins and ends with the lock. */
static int write_in_turn(struct ev_mailbox *box, struct iovec *parts, int count) {
	struct ev_output *output = &box->output;
	output->writing = true;
	output->writer = pthread_self();
	pthread_mutex_unlock(&output->lock);
	int result = write_parts(box, parts, count);
	pthread_mutex_lock(&output->lock);
	output->writing = false;
	ev_wakeup_all(&output->written);
	return result;
}

/* Appends a copy of a message to the queue. Returns false without memory. */
static bool enqueue(struct ev_output *output, const struct iovec *parts, int count) {
	size_t size = 0;
	for (int i = 0; i < count; i++)
		size += parts[i].iov_len;
	struct ev_outgoing *copy = malloc(sizeof *copy + size);
	if (!copy)
		return false;
	copy->next = NULL;
	copy->size = 0;
	for (int i = 0; i < count; copy->size += parts[i++].iov_len)
		if (parts[i].iov_len) /* an empty part may have a null pointer */
			memcpy(copy->bytes + copy->size, parts[i].iov_base, parts[i].iov_len);
	if (output->first)
		output->last->next = copy;
	else
		output->first = copy;
	output->last = copy;
	output->queued++;
	return true;
}

/* Writes as many queued messages as fit into one call, or waits for the thread that writes. Returns 0 or an error.
 * An error ends the connection, so each thread with an unsent message gets one here. */
static int advance_queue(struct ev_mailbox *box) {
	struct ev_output *output = &box->output;
	if (output->writing) {
		ev_wakeup_wait(&output->written, &output->lock);
		return 0;
	}
	struct iovec parts[EV_MAX_PARTS];
	int count = 0;
	for (struct ev_outgoing *m = output->first; m && count < EV_MAX_PARTS; m = m->next)
		parts[count++] = (struct iovec){m->bytes, m->size};
	int error = write_in_turn(box, parts, count);
	if (error) {
		ev_output_drop(output);
		return error;
	}
	for (; count; count--, output->sent++)
		drop_first(output);
	return 0;
}

static bool is_busy(const struct ev_output *output) {
	return output->writing || output->first;
}

/* Sends a message behind those of other threads. If this thread jumps out, the next writer sends the copy. */
static int send_behind_others(struct ev_mailbox *box, struct iovec *parts, int count) {
	struct ev_output *output = &box->output;
	int error = 0;
	while (!error && output->queued - output->sent >= MAX_QUEUED)
		error = advance_queue(box);
	if (!error && enqueue(output, parts, count)) {
		for (unsigned long long position = output->queued; !error && output->sent < position;)
			error = advance_queue(box);
		return error;
	}
	while (!error && is_busy(output)) /* without a copy, only this thread can write the message */
		error = advance_queue(box);
	return error ? error : write_in_turn(box, parts, count);
}

/* Ends the connection if the program jumped out of an earlier call, from the handler of a signal that limits its time:
 * the socket may hold a part of a message. */
static void end_lost_call(struct ev_mailbox *box) {
	struct ev_output *output = &box->output;
	if (output->writing && pthread_equal(output->writer, pthread_self())) {
		output->writing = false;
		atomic_store(&box->broken, true);
		ev_wakeup_all(&output->written);
		ev_leave(box); /* it still counts as a user */
	}
}

int ev_output_send(struct ev_mailbox *box, struct iovec *parts, int count) {
	struct ev_output *output = &box->output;
	pthread_mutex_lock(&output->lock);
	end_lost_call(box);
	int result = is_busy(output) ? send_behind_others(box, parts, count) : write_in_turn(box, parts, count);
	pthread_mutex_unlock(&output->lock);
	return result;
}
