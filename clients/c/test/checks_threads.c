// SPDX-License-Identifier: Apache-2.0

#include "blocked.h"
#include "checks.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static mailbox shared;

static void *receive_alone(void *result) {
	static struct message own;
	*(int *)result = SP_receive(shared, &own.service, own.sender, 400, &own.num_groups, own.groups, &own.type,
		&own.endian_mismatch, sizeof own.data, own.data);
	return NULL;
}

static void disconnect_wakes_receiver(void) {
	pthread_t thread;
	name own;
	int result = 0;
	shared = connect_as("wake", false, own);
	pthread_create(&thread, NULL, receive_alone, &result);
	await_blocked();
	EQUAL(SP_disconnect(shared), 0);
	pthread_join(thread, NULL);
	CHECK(result == CONNECTION_CLOSED || result == ILLEGAL_SESSION);
}

enum { SENDERS = 4, COUNT = 300 };

static void *send_some(void *number) {
	int k = *(int *)number;
	char data[16 * COUNT];
	memset(data, 'a' + k, sizeof data);
	for (int i = 0; i < COUNT; i++)
		EQUAL(SP_multicast(shared, FIFO_MESS, "threads", (int16)(k * 1000 + i), 1 + i * 16 % 4000, data), 1 + i * 16 % 4000);
	return NULL;
}

// Messages stay whole, and those of one thread in order, while another thread receives.
static void threads_share_a_mailbox(void) {
	pthread_t threads[SENDERS];
	int numbers[SENDERS], next[SENDERS] = {0};
	name own;
	shared = connect_as("threads", false, own);
	enter(shared, "threads");
	for (int k = 0; k < SENDERS; k++) {
		numbers[k] = k;
		pthread_create(&threads[k], NULL, send_some, &numbers[k]);
	}
	for (int i = 0; i < SENDERS * COUNT; i++) {
		CHECK(receive(shared) > 0);
		int k = got.type / 1000, n = got.type % 1000;
		EQUAL(n, next[k]);
		next[k]++;
		EQUAL(got.result, 1 + n * 16 % 4000);
		for (int j = 0; j < got.result; j++) EQUAL(got.data[j], 'a' + k);
	}
	for (int k = 0; k < SENDERS; k++) pthread_join(threads[k], NULL);
}

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static int taken[COUNT];

static void *receive_some(void *unused) {
	struct message *own = calloc(1, sizeof *own);
	for (;;) {
		own->service = 0;
		EQUAL(SP_receive(shared, &own->service, own->sender, 400, &own->num_groups, own->groups, &own->type,
			&own->endian_mismatch, sizeof own->data, own->data), 10);
		if (own->type == COUNT) break; // one such message for each thread
		pthread_mutex_lock(&lock);
		taken[own->type]++;
		pthread_mutex_unlock(&lock);
	}
	free(own);
	return unused;
}

// Each message reaches exactly one of the threads that receive from the same mailbox.
static void threads_receive_from_a_mailbox(void) {
	enum { RECEIVERS = 3 };
	pthread_t threads[RECEIVERS];
	name own;
	shared = connect_as("takers", false, own);
	enter(shared, "takers");
	for (int k = 0; k < RECEIVERS; k++) pthread_create(&threads[k], NULL, receive_some, NULL);
	for (int i = 0; i < COUNT + RECEIVERS; i++)
		EQUAL(SP_multicast(shared, AGREED_MESS, "takers", (int16)(i < COUNT ? i : COUNT), 10, own), 10);
	for (int k = 0; k < RECEIVERS; k++) pthread_join(threads[k], NULL);
	for (int i = 0; i < COUNT; i++) EQUAL(taken[i], 1);
}

static void *own_connection(void *number) {
	name own, group;
	struct message *m = calloc(1, sizeof *m);
	for (int round = 0; round < 10; round++) {
		mailbox box = -1;
		snprintf(group, sizeof group, "own%d", *(int *)number);
		int result;
		while ((result = SP_connect(server, group, 0, 0, &box, own)) == REJECT_NOT_UNIQUE) sleep_for(1);
		EQUAL(result, ACCEPT_SESSION);
		EQUAL(SP_join(box, group), 0);
		for (int i = 0; i < 20; i++) EQUAL(SP_multicast(box, AGREED_MESS, group, (int16)i, 10, own), 10);
		for (int i = 0; i < 20; i++) {
			m->service = 0;
			EQUAL(SP_receive(box, &m->service, m->sender, 400, &m->num_groups, m->groups, &m->type, &m->endian_mismatch,
				sizeof m->data, m->data), 10);
			EQUAL(m->type, i);
		}
		EQUAL(SP_disconnect(box), 0);
	}
	free(m);
	return NULL;
}

// Each thread connects and disconnects as it likes, so numbers of mailboxes change hands.
static void threads_have_connections_of_their_own(void) {
	pthread_t threads[SENDERS];
	int numbers[SENDERS];
	for (int k = 0; k < SENDERS; k++) {
		numbers[k] = k;
		pthread_create(&threads[k], NULL, own_connection, &numbers[k]);
	}
	for (int k = 0; k < SENDERS; k++) pthread_join(threads[k], NULL);
}

const struct test thread_tests[] = {TEST(disconnect_wakes_receiver), TEST(threads_share_a_mailbox),
	TEST(threads_receive_from_a_mailbox), TEST(threads_have_connections_of_their_own), {0}};
