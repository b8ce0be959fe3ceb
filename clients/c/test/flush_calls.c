/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the FL functions with a daemon: arguments, buffers, threads, fork and the end of a connection.
 *
 *   flush_calls SERVER */
#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <signal.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>
#include "../include/evensong/fl.h"
#include "blocked.h"
#include "expect.h"

enum { MAX_GROUPS = 10, LARGE = 100000 };

typedef char name[MAX_GROUP_NAME];

struct message {
	int result, num_groups, endian, more;
	service service;
	int16 type;
	name sender, groups[MAX_GROUPS];
	char data[LARGE];
};

static const char *server;
static struct message got;

static int receive_into(mailbox m, struct message *to, service flags, int max_groups, int max_len) {
	to->service = flags;
	to->more = -1;
	return to->result = FL_receive(m, &to->service, to->sender, max_groups, &to->num_groups, to->groups, &to->type,
		&to->endian, max_len, to->data, &to->more);
}

static int receive(mailbox m) {
	return receive_into(m, &got, 0, MAX_GROUPS, LARGE);
}

static mailbox connect_as(const char *private_name, name own) {
	mailbox m;
	EQUAL(FL_connect(server, private_name, 0, &m, own), ACCEPT_SESSION);
	return m;
}

static void await(mailbox m, service kind) {
	CHECK(receive(m) >= 0);
	EQUAL(got.service, kind);
}

/* Joins a group that is empty. */
static mailbox alone(const char *private_name, const char *group, name own) {
	mailbox m = connect_as(private_name, own);
	EQUAL(FL_join(m, group), 0);
	await(m, REG_MEMB_MESS | CAUSED_BY_JOIN);
	return m;
}

/* ---- arguments and buffers ---- */

/* Addresses that the toolkit's library does not know. The wrong ones have the port of the test's daemon. */
static void addresses(void) {
	static const char *const wrong[] = {"unix:", ":%d", "127.0.0.1:", "127.0.0.1:x", "127.0.0.1:%dx", "127.0.0.1", "%d:2@"};
	const char *direct = server, *host = strchr(server, '@');
	char other[200];
	name own;
	mailbox m;
	if (host)
		snprintf(other, sizeof other, "%s:%d", host + 1, atoi(server));
	else
		snprintf(other, sizeof other, "unix:/tmp/%s", server);
	server = other;
	EQUAL(FL_disconnect(connect_as("address", own)), 0);
	server = direct;
	for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
		char text[40];
		snprintf(text, sizeof text, wrong[i], atoi(server));
		EQUAL(FL_connect(text, "address", 0, &m, own), ILLEGAL_SPREAD);
	}
	memset(other + 5, 'x', sizeof other - 6); /* longer than a socket's path can be */
	memcpy(other, "unix:", 5);
	other[sizeof other - 1] = 0;
	EQUAL(FL_connect(other, "address", 0, &m, own), ILLEGAL_SPREAD);
}

static void errors(void) {
	name own, nobody[1] = {"#no#one"};
	mailbox m = alone("errors", "errors", own);
	scatter many = {.num_elements = FL_MAX_SCATTER_ELEMENTS + 1};
	EQUAL(FL_multicast(m, FIFO_MESS, "errors", 1, -1, "x"), ILLEGAL_PARAM);
	EQUAL(FL_scat_multicast(m, FIFO_MESS, "errors", 1, &many), ILLEGAL_MESSAGE);
	EQUAL(FL_multicast(m, FIFO_MESS | AGREED_MESS, "errors", 1, 1, "x"), ILLEGAL_SERVICE);
	EQUAL(FL_multicast(m, FIFO_MESS | SUBGROUP_CAST, "errors", 1, 1, "x"), ILLEGAL_SERVICE);
	EQUAL(FL_multicast(m, FIFO_MESS, "errors", FL_MIN_LEGAL_MESS_TYPE - 1, 1, "x"), ILLEGAL_MESSAGE_TYPE);
	EQUAL(FL_multicast(m, FIFO_MESS, "others", 1, 1, "x"), ILLEGAL_GROUP);
	EQUAL(FL_multicast(m, FIFO_MESS, "errors", 1, 144000, got.data), MESSAGE_TOO_LONG);
	EQUAL(FL_subgroupcast(m, FIFO_MESS, "errors", 0, nobody, 1, 1, "x"), ILLEGAL_PARAM);
	EQUAL(FL_subgroupcast(m, FIFO_MESS, "errors", 1, nobody, 1, 1, "x"), ILLEGAL_RECEIVERS);
	EQUAL(FL_unicast(m, FIFO_MESS, own, "#no#one", 1, 1, "x"), ILLEGAL_RECEIVERS);
	EQUAL(FL_join(m, "a b"), ILLEGAL_GROUP);
	EQUAL(FL_join(m, own), ILLEGAL_GROUP);
	EQUAL(FL_leave(m, "others"), ILLEGAL_GROUP);
	EQUAL(FL_flush(m, "errors"), ILLEGAL_STATE);
	EQUAL(FL_multicast(m, FIFO_MESS, own, 3, 4, "self"), 4); /* to the private group */
	EQUAL(receive(m), 4);
	EQUAL(got.type, 3);
	EQUAL(FL_unicast(m, AGREED_MESS, own, own, 3, 4, "self"), 4);
	EQUAL(receive(m), 4);
	EQUAL(got.num_groups, 2);
	EQUAL(FL_leave(m, "errors"), 0);
	EQUAL(FL_leave(m, "errors"), ILLEGAL_GROUP);
	await(m, CAUSED_BY_LEAVE);
	EQUAL(got.type, -1);
	EQUAL(FL_join(m, "errors"), 0);
	await(m, REG_MEMB_MESS | CAUSED_BY_JOIN);
	EQUAL(FL_disconnect(m), 0);
	EQUAL(FL_join(m, "errors"), ILLEGAL_SESSION);
	EQUAL(FL_multicast(m, FIFO_MESS, "errors", 1, 1, "x"), ILLEGAL_SESSION);
	EQUAL(FL_more_msgs(m), ILLEGAL_SESSION);
	EQUAL(receive(m), ILLEGAL_SESSION);
}

/* The functions for membership messages also read the views of FL_receive. */
static void body_of_a_view(void) {
	name own, members[2];
	membership_info info;
	vs_set_info set;
	unsigned mine = 9;
	mailbox m = connect_as("body", own);
	EQUAL(FL_join(m, "body"), 0);
	EQUAL(FL_join(m, "body"), 0); /* before the first view, it has no effect */
	await(m, REG_MEMB_MESS | CAUSED_BY_JOIN);
	EQUAL(FL_join(m, "body"), ILLEGAL_GROUP);
	EQUAL(SP_get_memb_info(got.data, got.service, &info), 1);
	CHECK(memcmp(&info.gid, got.data + FL_get_gid_offset_memb_mess(), sizeof info.gid) == 0);
	CHECK(strcmp(info.changed_member, own) == 0);
	EQUAL(info.num_vs_sets, 1);
	EQUAL(info.my_vs_set.num_members, 1);
	EQUAL(SP_get_vs_sets_info(got.data, &set, 1, &mine), 1);
	EQUAL(mine, 0);
	EQUAL(set.members_offset, FL_get_vs_set_offset_memb_mess());
	EQUAL(SP_get_vs_set_members(got.data, &info.my_vs_set, members, 2), 1);
	CHECK(strcmp(members[0], own) == 0);
	EQUAL(FL_disconnect(m), 0);
}

static void short_buffers(void) {
	name own;
	mailbox m = alone("short", "short", own);
	static char data[5000];
	memset(data, 'd', sizeof data);
	for (int i = 0; i < 4; i++)
		EQUAL(FL_unicast(m, AGREED_MESS, "short", own, (int16)i, sizeof data, data), sizeof data);
	for (int i = 0; i < 2; i++) { /* it stays */
		EQUAL(receive_into(m, &got, 0, 2, 4999), BUFFER_TOO_SHORT);
		EQUAL(got.endian, -5000);
		EQUAL(got.num_groups, 0);
		EQUAL(receive_into(m, &got, 0, 1, 5000), GROUPS_TOO_SHORT);
		EQUAL(got.endian, 0);
		EQUAL(got.num_groups, -2);
		EQUAL(receive_into(m, &got, 0, 1, -1), GROUPS_TOO_SHORT);
		EQUAL(got.endian, -5000);
		EQUAL(got.type, 0);
		EQUAL(got.more, -1);
		EQUAL(FL_more_msgs(m), 1);
		CHECK(FL_poll(m) >= 5000);
	}
	EQUAL(receive_into(m, &got, 0, 2, 5000), 5000);
	EQUAL(got.more, 0);
	CHECK(memcmp(got.data, data, sizeof data) == 0);
	memset(got.data, 0, sizeof got.data);
	EQUAL(receive_into(m, &got, DROP_RECV, 2, 100), BUFFER_TOO_SHORT); /* it is gone */
	EQUAL(got.num_groups, 2);
	CHECK(got.data[99] == 'd' && !got.data[100]);
	EQUAL(receive_into(m, &got, DROP_RECV, 1, 5000), GROUPS_TOO_SHORT);
	EQUAL(got.type, 2);
	EQUAL(got.num_groups, -2);
	CHECK(strcmp(got.groups[0], own) == 0);

	scatter pieces = {.num_elements = 3, .elements = {{got.data, 1000}, {NULL, 0}, {got.data + 1000, 5000}}};
	got.service = 0;
	EQUAL(FL_scat_receive(m, &got.service, got.sender, 2, &got.num_groups, got.groups, &got.type, &got.endian, &pieces,
		&got.more), 5000);
	EQUAL(got.type, 3);
	CHECK(memcmp(got.data, data, sizeof data) == 0);
	EQUAL(FL_disconnect(m), 0);
}

/* A view does not fit: until the program has it, it may not send in it. */
static void view_that_waits(void) {
	name own, other;
	mailbox a = alone("waits", "waits", own), b = connect_as("waits2", other);
	EQUAL(FL_join(b, "waits"), 0);
	await(a, FLUSH_REQ_MESS);
	EQUAL(FL_flush(a, "waits"), 0);
	EQUAL(FL_flush(a, "waits"), ILLEGAL_STATE);
	while (receive_into(a, &got, DONT_BLOCK, 1, LARGE) == WOULD_BLOCK)
		if (receive_into(b, &got, DONT_BLOCK, MAX_GROUPS, LARGE) != WOULD_BLOCK)
			EQUAL(got.num_groups, 2);
	EQUAL(got.result, GROUPS_TOO_SHORT);
	EQUAL(FL_multicast(a, FIFO_MESS, "waits", 1, 1, "x"), ILLEGAL_STATE);
	await(a, REG_MEMB_MESS | CAUSED_BY_JOIN);
	EQUAL(FL_multicast(a, FIFO_MESS, "waits", 1, 1, "x"), 1);
	EQUAL(FL_disconnect(a), 0);
	EQUAL(FL_disconnect(b), 0);
}

/* ---- threads ---- */

enum { THREADS = 3, MESSAGES = 400 };

static mailbox shared;
static int received;
static pthread_mutex_t counter = PTHREAD_MUTEX_INITIALIZER;

static void *send_many(void *number) {
	char data[300] = "";
	for (int i = 0; i < MESSAGES; i++)
		EQUAL(FL_multicast(shared, i % 2 ? FIFO_MESS : SAFE_MESS, "threads", (int16)i, i % 300, data), i % 300);
	return number;
}

static void *receive_many(void *unused) {
	struct message *own = malloc(sizeof *own);
	CHECK(own);
	for (;;) {
		int result = receive_into(shared, own, 0, MAX_GROUPS, LARGE);
		if (result < 0) {
			CHECK(result == ILLEGAL_SESSION || result == CONNECTION_CLOSED);
			free(own);
			return unused;
		}
		EQUAL(result, own->type % 300);
		pthread_mutex_lock(&counter);
		received++;
		pthread_mutex_unlock(&counter);
	}
}

/* Several threads send and receive, until another one disconnects. */
static void threads(void) {
	pthread_t senders[THREADS], receivers[THREADS];
	name own;
	shared = alone("threads", "threads", own);
	for (int i = 0; i < THREADS; i++) {
		CHECK(pthread_create(&receivers[i], NULL, receive_many, NULL) == 0);
		CHECK(pthread_create(&senders[i], NULL, send_many, NULL) == 0);
	}
	for (int i = 0; i < THREADS; i++)
		CHECK(pthread_join(senders[i], NULL) == 0);
	for (int all = 0; !all;) {
		usleep(1000);
		pthread_mutex_lock(&counter);
		all = received == THREADS * MESSAGES;
		pthread_mutex_unlock(&counter);
	}
	EQUAL(FL_disconnect(shared), 0);
	for (int i = 0; i < THREADS; i++)
		CHECK(pthread_join(receivers[i], NULL) == 0);
}

/* ---- no memory ---- */

#ifdef __linux__ /* the linker redirects allocations here: see TestFlushCalls */
static _Thread_local bool no_memory;
static atomic_int refusals;

void *__real_malloc(size_t size), *__real_calloc(size_t count, size_t size), *__real_realloc(void *old, size_t size);

static void *refuse(void) {
	refusals++;
	return NULL;
}

void *__wrap_malloc(size_t size) {
	return no_memory ? refuse() : __real_malloc(size);
}

void *__wrap_calloc(size_t count, size_t size) {
	return no_memory ? refuse() : __real_calloc(count, size);
}

void *__wrap_realloc(void *old, size_t size) {
	return no_memory ? refuse() : __real_realloc(old, size);
}

/* Requests need no memory. FL_receive without memory disconnects, so the group does not wait for this member. */
static void calls_without_memory(void) {
	name own, other;
	mailbox a = alone("memory", "memory", own), b = connect_as("memory2", other);
	no_memory = true;
	EQUAL(FL_multicast(a, FIFO_MESS | SELF_DISCARD, "memory", 1, 1, "x"), 1);
	EQUAL(FL_join(b, "memory"), 0);
	EQUAL(receive(a), SP_BUG);
	EQUAL(FL_disconnect(a), ILLEGAL_SESSION);
	no_memory = false;
	CHECK(receive(b) >= 0);
	CHECK(Is_reg_memb_mess(got.service));
	EQUAL(got.num_groups, 1);
	no_memory = true;
	EQUAL(FL_leave(b, "memory"), 0);
	await(b, CAUSED_BY_LEAVE);
	EQUAL(FL_disconnect(b), 0);
	no_memory = false;
}

/* The socket is full, so the answer needs memory. The call fails, and the program can repeat it. */
static void flush_without_memory(mailbox m, const char *group) {
	no_memory = true;
	EQUAL(FL_flush(m, group), SP_BUG);
	no_memory = false;
}

/* Sends until a message has met another sender, and the library had no memory for a copy. */
static void *send_without_memory(void *m) {
	no_memory = true;
	for (int before = refusals; refusals == before;)
		EQUAL(SP_multicast(*(mailbox *)m, FIFO_MESS, "nowhere", 1, 1, "x"), 1);
	no_memory = false;
	return NULL;
}

/* A sender without memory waits for the other sender, and loses nothing. */
static void senders_without_memory(void) {
	pthread_t thread;
	name own;
	mailbox m;
	int before = refusals;
	EQUAL(SP_connect(server, "copies", 0, 0, &m, own), ACCEPT_SESSION);
	CHECK(pthread_create(&thread, NULL, send_without_memory, &m) == 0);
	while (refusals == before)
		EQUAL(SP_multicast(m, FIFO_MESS, "nowhere", 1, LARGE, got.data), LARGE);
	CHECK(pthread_join(thread, NULL) == 0);
	EQUAL(SP_multicast(m, FIFO_MESS, own, 1, 3, "end"), 3); /* the daemon has read whole messages only */
	got.service = 0;
	EQUAL(SP_receive(m, &got.service, got.sender, MAX_GROUPS, &got.num_groups, got.groups, &got.type, &got.endian,
		LARGE, got.data), 3);
	EQUAL(SP_disconnect(m), 0);
}
#endif

/* ---- a daemon that does not read ---- */

static int listener, daemon_end;
static atomic_bool reads = true;

static int dial_daemon(void) {
	const char *host = strchr(server, '@');
	struct sockaddr_un local = {.sun_family = AF_UNIX};
	struct sockaddr_in remote = {.sin_family = AF_INET, .sin_port = htons((in_port_t)atoi(server))};
	int fd = socket(host ? AF_INET : AF_UNIX, SOCK_STREAM, 0);
	snprintf(local.sun_path, sizeof local.sun_path, "/tmp/%.20s", server);
	remote.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
	EQUAL(host ? connect(fd, (struct sockaddr *)&remote, sizeof remote) : connect(fd, (struct sockaddr *)&local,
		sizeof local), 0);
	return fd;
}

/* Writes all bytes. Returns false if the receiver has closed: a client may disconnect with messages under way. */
static bool pass_on(int to, const char *bytes, ssize_t n) {
	for (ssize_t at = 0, sent; at < n; at += sent) {
		sent = write(to, bytes + at, (size_t)(n - at));
		if (sent < 0 && (errno == EPIPE || errno == ECONNRESET))
			return false;
		CHECK(sent > 0);
	}
	return true;
}

/* Connects one client with the daemon. It takes bytes of the client only while reads is true. */
static void *relay(void *unused) {
	static char bytes[65536];
	int ends[2] = {accept(listener, NULL, NULL), daemon_end};
	for (;;) {
		struct pollfd polls[2] = {{.fd = reads ? ends[0] : -1, .events = POLLIN}, {.fd = ends[1], .events = POLLIN}};
		poll(polls, 2, 10);
		for (int i = 0; i < 2; i++) {
			if (!polls[i].revents)
				continue;
			ssize_t n = read(ends[i], bytes, sizeof bytes);
			if (n <= 0 || !pass_on(ends[!i], bytes, n)) {
				close(ends[0]);
				close(ends[1]);
				return unused;
			}
		}
	}
}

static void *fill_socket(void *m) {
	static char data[LARGE];
	int result;
	while ((result = FL_multicast(*(mailbox *)m, FIFO_MESS, "full", 1, LARGE, data)) == LARGE) {
	}
	EQUAL(result, ILLEGAL_STATE); /* it has answered the flush request */
	return NULL;
}

/* A daemon that blocks senders for a slow client reads from this one only after it has received. So a full socket must
 * not stop a thread that answers a flush request and receives. */
static void full_socket(void) {
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t size = sizeof at;
	pthread_t relaying, filling;
	name own, other;
	char address[40];
	const char *direct = server;
	listener = socket(AF_INET, SOCK_STREAM, 0);
	CHECK(bind(listener, (struct sockaddr *)&at, size) == 0 && listen(listener, 1) == 0);
	EQUAL(getsockname(listener, (struct sockaddr *)&at, &size), 0);
	snprintf(address, sizeof address, "%d@127.0.0.1", ntohs(at.sin_port));
	daemon_end = dial_daemon();
	CHECK(pthread_create(&relaying, NULL, relay, NULL) == 0);
	server = address;
	mailbox m = alone("full", "full", own);
	server = direct;
	mailbox b = connect_as("full2", other);

	reads = false;
	CHECK(pthread_create(&filling, NULL, fill_socket, &m) == 0);
	for (struct pollfd room = {.fd = m, .events = POLLOUT}; poll(&room, 1, 0) > 0;)
		usleep(1000);
	EQUAL(FL_join(b, "full"), 0);
	do
		CHECK(receive(m) >= 0);
	while (got.service != FLUSH_REQ_MESS);
#ifdef __linux__
	flush_without_memory(m, "full");
#endif
	EQUAL(FL_flush(m, "full"), 0);
	EQUAL(FL_multicast(b, AGREED_MESS, own, 7, 4, "read"), 4);
	do
		CHECK(receive(m) >= 0);
	while (got.type != 7);

	reads = true;
	await(b, REG_MEMB_MESS | CAUSED_BY_JOIN);
	do
		CHECK(receive(m) >= 0);
	while (!(got.service & REG_MEMB_MESS));
	EQUAL(got.num_groups, 2);
	CHECK(pthread_join(filling, NULL) == 0);
	EQUAL(FL_disconnect(m), 0);
	EQUAL(FL_disconnect(b), 0);
	CHECK(pthread_join(relaying, NULL) == 0);
	close(listener);
}

/* ---- processes and signals ---- */

static void *wait_for_message(void *m) {
	static struct message own;
	EQUAL(receive_into(*(mailbox *)m, &own, 0, MAX_GROUPS, LARGE), 4);
	return NULL;
}

/* The child goes on where the parent stopped, though another thread of the parent was inside FL_receive on another
 * connection. */
static void fork_goes_on(void) {
	name own, other;
	int status;
	pthread_t thread;
	mailbox m = alone("fork", "fork", own), busy = alone("fork2", "fork2", other);
	CHECK(pthread_create(&thread, NULL, wait_for_message, &busy) == 0);
	EQUAL(FL_multicast(m, AGREED_MESS, "fork", 1, 3, "one"), 3);
	EQUAL(FL_multicast(m, AGREED_MESS, "fork", 2, 3, "two"), 3);
	EQUAL(receive(m), 3);
	pid_t child = fork();
	if (child == 0) {
		EQUAL(receive(m), 3);
		EQUAL(got.type, 2);
		EQUAL(FL_multicast(m, FIFO_MESS, "fork", 3, 5, "child"), 5);
		EQUAL(receive(m), 5);
		_exit(0);
	}
	EQUAL(waitpid(child, &status, 0), child);
	EQUAL(status, 0);
	EQUAL(FL_multicast(m, FIFO_MESS, "fork", 4, 6, "parent"), 6);
	EQUAL(receive(m), 6);
	EQUAL(FL_multicast(m, AGREED_MESS, other, 4, 4, "wake"), 4);
	CHECK(pthread_join(thread, NULL) == 0);
	EQUAL(FL_disconnect(m), 0);
	EQUAL(FL_disconnect(busy), 0);
}

static sigjmp_buf limit;

static void time_is_up(int number) {
	siglongjmp(limit, number);
}

/* Programs limit the time of a call with a signal whose handler jumps. */
static void jump_out_of_receive(void) {
	name own;
	mailbox m = alone("jump", "jump", own);
	signal(SIGALRM, time_is_up);
	for (int i = 0; i < 2; i++) {
		if (sigsetjmp(limit, 1) == 0) {
			alarm_when_blocked();
			receive(m);
			CHECK(!"a message came");
		}
		EQUAL(receive_into(m, &got, DONT_BLOCK, MAX_GROUPS, LARGE), WOULD_BLOCK);
		EQUAL(got.more, 0);
		EQUAL(FL_multicast(m, AGREED_MESS, "jump", 1, 3, "one"), 3);
		while (receive_into(m, &got, DONT_BLOCK, MAX_GROUPS, LARGE) == WOULD_BLOCK)
			usleep(100);
		EQUAL(got.result, 3);
	}
	EQUAL(FL_disconnect(m), 0);
}

/* After the connection's end, messages that came before are received; then the mailbox is closed. */
static void connection_ends(void) {
	name own;
	mailbox m = alone("ends", "ends", own);
	EQUAL(FL_multicast(m, AGREED_MESS, "ends", 1, 4, "last"), 4);
	while (FL_poll(m) < 2 * (48 + MAX_GROUP_NAME) + 12 + 4) /* behind this member's own FLUSH_RECV */
		usleep(100);
	EQUAL(shutdown(m, SHUT_RDWR), 0);
	EQUAL(receive(m), 4);
	EQUAL(receive_into(m, &got, DONT_BLOCK, MAX_GROUPS, LARGE), CONNECTION_CLOSED);
	EQUAL(receive(m), ILLEGAL_SESSION);
	EQUAL(FL_disconnect(m), ILLEGAL_SESSION);

	m = connect_as("ends2", own);
	EQUAL(shutdown(m, SHUT_RDWR), 0);
	EQUAL(FL_join(m, "ends"), CONNECTION_CLOSED);
	EQUAL(receive(m), NET_ERROR_ON_SESSION);
	EQUAL(FL_disconnect(m), ILLEGAL_SESSION);
}

int main(int argc, char **argv) {
	if (argc != 2) {
		printf("usage: flush_calls SERVER\n");
		return 2;
	}
	server = argv[1];
	addresses();
	errors();
	body_of_a_view();
	short_buffers();
	view_that_waits();
	threads();
#ifdef __linux__
	calls_without_memory();
	senders_without_memory();
#endif
	full_socket();
	fork_goes_on();
	jump_out_of_receive();
	connection_ends();
	return 0;
}
