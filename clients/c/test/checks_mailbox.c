// SPDX-License-Identifier: Apache-2.0

// Guarantees that only this library gives.
#include "blocked.h"
#include "checks.h"

#include <fcntl.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static _Thread_local sigjmp_buf before_call;

static void jump(int signal) {
	(void)signal;
	siglongjmp(before_call, 1);
}

// A program limits the time of SP_receive: the handler of a signal jumps out of it.
static void jump_out_of_receive(void) {
	name own;
	mailbox m = connect_as("jump", false, own);
	enter(m, "jump");
	signal(SIGALRM, jump);
	for (volatile int i = 0; i < 3; i++) {
		if (sigsetjmp(before_call, 1) == 0) {
			alarm_when_blocked();
			receive(m);
			CHECK(!"no message was sent");
		}
	}
	EQUAL(SP_multicast(m, AGREED_MESS, "jump", 5, 10, own), 10);
	EQUAL(receive(m), 10);
	EQUAL(got.type, 5);
	EQUAL(SP_disconnect(m), 0);
	EQUAL(fcntl(m, F_GETFD), -1);
}

// The same while a daemon does not read. A message may be incomplete then, so the connection has ended.
static void jump_out_of_multicast(void) {
	mailbox m = fake_daemon();
	signal(SIGALRM, jump);
	if (sigsetjmp(before_call, 1) == 0) {
		alarm_when_blocked();
		for (;;) EQUAL(SP_multicast(m, FIFO_MESS, "x", 0, 1000, got.data), 1000);
	}
	EQUAL(SP_multicast(m, FIFO_MESS, "x", 0, 1000, got.data), NET_ERROR_ON_SESSION);
	EQUAL(SP_disconnect(m), 0);
	EQUAL(fcntl(m, F_GETFD), -1);
}

// The program jumps out of SP_receive after a part of a message. The rest must not look like the next message.
static void jump_out_of_half_a_message(void) {
	char message[600];
	int length = write_frame(message, (struct frame){.service = FIFO_MESS, .sender = "#x#y", .length = 200, .data = got.data});
	signal(SIGALRM, jump);
	setenv("EVENSONG_READ_AHEAD", "0", 1);
	for (volatile int part = 0; part < length; part += 30) {
		mailbox m = fake_daemon();
		tell(message, part);
		await_bytes(m, part);
		if (sigsetjmp(before_call, 1) == 0) {
			alarm_when_blocked();
			receive(m);
			CHECK(!"the message is not whole");
		}
		tell(message + part, length - part);
		EQUAL(receive(m), part == 0 ? 200 : NET_ERROR_ON_SESSION);
		EQUAL(SP_disconnect(m), 0);
		EQUAL(fcntl(m, F_GETFD), -1);
	}
}

// The thread sanitizer delays a signal while its thread waits for another thread. The handler would jump too late.
#if defined(__SANITIZE_THREAD__)
#define SIGNALS_ARE_LATE 1
#elif defined(__has_feature)
#define SIGNALS_ARE_LATE __has_feature(thread_sanitizer)
#else
#define SIGNALS_ARE_LATE 0
#endif

enum { LONG = 140000 };

static mailbox shared;

// send_or_jump sends a long message of this type. After a jump, it tries again.
static void *send_or_jump(void *type) {
	if (sigsetjmp(before_call, 1) == 0)
		SP_multicast(shared, FIFO_MESS, "x", *(int16 *)type, LONG, got.data);
	else
		EQUAL(SP_multicast(shared, FIFO_MESS, "x", 0, 1, "x"), NET_ERROR_ON_SESSION);
	return NULL;
}

// One thread writes the messages of two, and jumps out of SP_multicast. The other one must not wait for ever.
static void jump_out_of_shared_multicast(void) {
	static char bytes[48 + MAX_GROUP_NAME + LONG + 48];
	int16 types[] = {0, 1, 2};
	pthread_t threads[3];
	if (SIGNALS_ARE_LATE) return;
	signal(SIGALRM, jump);
	shared = narrow_daemon();
	for (int i = 0; i < 3; i++) {
		pthread_create(&threads[i], NULL, send_or_jump, &types[i]);
		await_blocked(); // the first message fills the socket, and the others wait
	}
	EQUAL(recv(peer, bytes, sizeof bytes, MSG_WAITALL), sizeof bytes);
	for (int i = 1; i < 3; i++) { // either thread can be the writer
		await_blocked();
		pthread_kill(threads[i], SIGALRM);
	}
	for (int i = 0; i < 3; i++) pthread_join(threads[i], NULL);
}

static void *receive_until_end(void *m) {
	CHECK(receive(*(mailbox *)m) < 0);
	return NULL;
}

// Overwrites the stack frames of a call that the program jumped out of.
static __attribute__((noinline)) void reuse_stack(void) {
	volatile char junk[1 << 17];
	for (size_t i = 0; i < sizeof junk; i++) junk[i] = 0x55;
}

// Starts a thread, and waits until it blocks.
static pthread_t start_thread(void *(*run)(void *), void *argument) {
	pthread_t thread;
	EQUAL(pthread_create(&thread, NULL, run, argument), 0);
	await_blocked();
	return thread;
}

static void *send_long(void *type) {
	EQUAL(SP_multicast(shared, FIFO_MESS, "x", *(int16 *)type, LONG, got.data), LONG);
	return NULL;
}

// Reads the header and the data of the next message to the fake daemon, and returns its type.
static int read_sent(char *data, int length) {
	char head[48 + MAX_GROUP_NAME];
	EQUAL(recv(peer, head, sizeof head, MSG_WAITALL), sizeof head);
	EQUAL(recv(peer, data, (size_t)length, MSG_WAITALL), length);
	return head[41];
}

// A thread jumps out of SP_multicast while it waits for another sender. All messages stay whole and in order.
static void jump_out_of_waiting_multicast(void) {
	static char data[LONG], text[3000];
	int16 first = 1, last = 3;
	if (SIGNALS_ARE_LATE) return;
	signal(SIGALRM, jump);
	shared = narrow_daemon();
	pthread_t writer = start_thread(send_long, &first);
	CHECK(is_ready(peer, 5000)); // its message fills the socket
	memset(text, 't', sizeof text);
	if (sigsetjmp(before_call, 1) == 0) {
		alarm_when_blocked();
		SP_multicast(shared, FIFO_MESS, "x", 2, sizeof text, text);
		CHECK(!"the socket is full");
	}
	reuse_stack();
	memset(text, 0, sizeof text);
	pthread_t waiter = start_thread(send_long, &last);
	EQUAL(read_sent(data, LONG), first);
	EQUAL(read_sent(data, sizeof text), 2);
	for (size_t i = 0; i < sizeof text; i++) EQUAL(data[i], 't');
	EQUAL(read_sent(data, LONG), last);
	pthread_join(writer, NULL);
	pthread_join(waiter, NULL);
	EQUAL(SP_multicast(shared, FIFO_MESS, "x", 4, 1, "x"), 1);
	EQUAL(read_sent(data, 1), 4);
	EQUAL(SP_disconnect(shared), 0);
}

static void *send_until_jump(void *unused) {
	if (sigsetjmp(before_call, 1) == 0) {
		SP_multicast(shared, FIFO_MESS, "x", 2, 1, "x");
		CHECK(!"the socket is full");
	}
	return unused;
}

// Calls that time out by a jump leave at most 128 messages behind, however long the socket stays full.
static void many_jumps_leave_few_messages(void) {
	enum { SENDERS = 140 };
	static char data[LONG];
	int16 first = 1, last = 3;
	pthread_t senders[SENDERS];
	if (SIGNALS_ARE_LATE) return;
	signal(SIGALRM, jump);
	shared = narrow_daemon();
	pthread_t writer = start_thread(send_long, &first);
	CHECK(is_ready(peer, 5000));
	for (int i = 0; i < SENDERS; i++) EQUAL(pthread_create(&senders[i], NULL, send_until_jump, NULL), 0);
	await_blocked();
	for (int i = 0; i < SENDERS; i++) {
		pthread_kill(senders[i], SIGALRM);
		pthread_join(senders[i], NULL);
	}
	pthread_t waiter = start_thread(send_long, &last);
	EQUAL(read_sent(data, LONG), first);
	for (int i = 0; i < 128; i++) EQUAL(read_sent(data, 1), 2);
	EQUAL(read_sent(data, LONG), last);
	pthread_join(writer, NULL);
	pthread_join(waiter, NULL);
	EQUAL(SP_disconnect(shared), 0);
}

static void *receive_one(void *unused) {
	static struct message own;
	EQUAL(SP_receive(shared, &own.service, own.sender, 400, &own.num_groups, own.groups, &own.type,
		&own.endian_mismatch, sizeof own.data, own.data), 1);
	return unused;
}

// A thread jumps out of SP_receive while it waits for another receiver. Both can receive afterwards.
static void jump_out_of_waiting_receive(void) {
	name own;
	if (SIGNALS_ARE_LATE) return;
	signal(SIGALRM, jump);
	shared = connect_as("waiter", false, own);
	pthread_t receiver = start_thread(receive_one, NULL);
	if (sigsetjmp(before_call, 1) == 0) {
		alarm_when_blocked();
		receive(shared);
		CHECK(!"no message was sent");
	}
	reuse_stack();
	for (int i = 0; i < 2; i++) EQUAL(SP_multicast(shared, FIFO_MESS, own, 0, 1, "x"), 1);
	EQUAL(receive(shared), 1);
	pthread_join(receiver, NULL);
	EQUAL(SP_disconnect(shared), 0);
}

static void kill_wakes_receiver(void) {
	pthread_t thread;
	name own;
	mailbox m = connect_as("kill", false, own);
	pthread_create(&thread, NULL, receive_until_end, &m);
	await_blocked();
	SP_kill(m);
	pthread_join(thread, NULL);
	EQUAL(fcntl(m, F_GETFD), -1);
}

// A child closes its copy of the socket. The parent's connection stays.
static void child_kills_its_copy(void) {
	name own;
	mailbox m = connect_as("copy", false, own);
	enter(m, "copy");
	if (fork_case() == 0) {
		SP_kill(m);
		EQUAL(fcntl(m, F_GETFD), -1);
		finish();
	}
	wait_for_children(1);
	EQUAL(SP_multicast(m, AGREED_MESS, "copy", 0, 10, own), 10);
	EQUAL(receive(m), 10);
}

// The next connection gets the number of a socket that the program closed by itself, with messages in the buffer.
static void program_closes_the_socket(void) {
	name own;
	for (int i = 0; i < 5; i++) {
		mailbox m = connect_as(NULL, false, own);
		enter(m, "closes");
		for (int k = 0; k < 5; k++) EQUAL(SP_multicast(m, AGREED_MESS, "closes", (int16)(i * 10 + k), 10, own), 10);
		await_bytes(m, 5 * (48 + MAX_GROUP_NAME + 10));
		EQUAL(receive(m), 10);
		EQUAL(got.type, i * 10);
		close(m);
	}
}

// The program closes a mailbox with messages in the buffer, and gets its number for another connection. A fork must not
// read from that one.
static void fork_after_close(void) {
	name own;
	int ends[2];
	mailbox m = connect_as(NULL, false, own);
	enter(m, "closed");
	for (int i = 0; i < 5; i++) EQUAL(SP_multicast(m, AGREED_MESS, "closed", 0, 10, own), 10);
	await_bytes(m, 5 * (48 + MAX_GROUP_NAME + 10));
	EQUAL(receive(m), 10);
	EQUAL(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
	EQUAL(write(ends[1], got.data, 1000), 1000);
	EQUAL(dup2(ends[0], m), m);
	if (fork_case() == 0) finish();
	wait_for_children(1);
	EQUAL(recv(m, got.data, 2000, MSG_DONTWAIT), 1000);
}

static void end_loop(int code, void *data) {
	(void)code, (void)data;
	E_exit_events();
}

// The same with the pipe of the event loop. The child must keep the program's files.
static void fork_after_close_of_the_pipe(void) {
	int fd = dup(1); // the pipe gets this number and the next one
	close(fd);
	E_queue(end_loop, 0, NULL, (sp_time){0, 0});
	E_handle_events();
	for (int i = 0; i < 2; i++) EQUAL(dup2(1, fd + i), fd + i);
	if (fork_case() == 0) {
		for (int i = 0; i < 2; i++) CHECK(fcntl(fd + i, F_GETFD) >= 0);
		finish();
	}
	wait_for_children(1);
}

// A system that closes a TCP socket with unread messages drops unsent bytes. SP_disconnect must prevent that.
static void disconnect_loses_nothing(void) {
	enum { COUNT = 2000, SIZE = 48 + MAX_GROUP_NAME + 1000 };
	static char bytes[1 << 14];
	mailbox m = fake_daemon();
	tell(bytes, write_frame(bytes, (struct frame){.service = FIFO_MESS, .sender = "#x#y", .length = 100, .data = got.data}));
	if (fork_case() == 0) {
		close(peer);
		for (int i = 0; i < COUNT; i++) EQUAL(SP_multicast(m, FIFO_MESS, "x", 0, 1000, got.data), 1000);
		EQUAL(SP_disconnect(m), 0);
		finish();
	}
	close(m);
	long total = 0;
	for (long n; (n = read(peer, bytes, sizeof bytes)) > 0; total += n) sleep_for(1);
	EQUAL(total, COUNT * SIZE + 48 + MAX_GROUP_NAME); // the last one tells the daemon
	wait_for_children(1);
}

const struct test mailbox_tests[] = {TEST(jump_out_of_receive), TEST(jump_out_of_multicast),
	TEST(jump_out_of_half_a_message), TEST(jump_out_of_shared_multicast), TEST(jump_out_of_waiting_multicast),
	TEST(many_jumps_leave_few_messages),
	TEST(jump_out_of_waiting_receive), TEST(kill_wakes_receiver),
	TEST(child_kills_its_copy), TEST(program_closes_the_socket), TEST(fork_after_close), TEST(fork_after_close_of_the_pipe),
	TEST(disconnect_loses_nothing), {0}};
