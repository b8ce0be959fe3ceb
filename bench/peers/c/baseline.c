// SPDX-License-Identifier: Apache-2.0

// The client that our C library is compared with: three receive calls and two send calls for each message, as the
// library of the Spread toolkit has them. It offers the few functions of sp.h that measuring programs use, without
// locks, for x86-64 and arm64. Link it in place of libevensong.a.

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "sp.h"

enum { MAX_MAILBOXES = 1024, JOIN = 0x00010000, KILL = 0x00040000 };

struct header {
	uint32_t type;
	char name[MAX_GROUP_NAME];
	int32_t groups;
	uint32_t hint;
	int32_t length;
};

static char names[MAX_MAILBOXES][MAX_GROUP_NAME]; // the private group of each mailbox

static bool send_all(int fd, const void *data, size_t bytes) {
	for (size_t done = 0; done < bytes;) {
		ssize_t n = send(fd, (const char *)data + done, bytes - done, 0);
		if (n < 0 && errno != EINTR) return false;
		if (n > 0) done += (size_t)n;
	}
	return true;
}

static bool receive_all(int fd, void *data, size_t bytes) {
	for (size_t done = 0; done < bytes;) {
		ssize_t n = recv(fd, (char *)data + done, bytes - done, 0);
		if (n == 0 || (n < 0 && errno != EINTR)) return false;
		if (n > 0) done += (size_t)n;
	}
	return true;
}

static int dial(const char *daemon) {
	char port[16];
	const char *host = strchr(daemon, '@');
	int size = 200 << 10, one = 1, fd;
	if (host == NULL) {
		struct sockaddr_un a = {.sun_family = AF_UNIX};
		snprintf(a.sun_path, sizeof a.sun_path, "/tmp/%s", daemon);
		fd = socket(AF_UNIX, SOCK_STREAM, 0);
		if (fd >= 0 && connect(fd, (struct sockaddr *)&a, sizeof a) < 0) return close(fd), -1;
	} else {
		struct addrinfo want = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM}, *found;
		snprintf(port, sizeof port, "%.*s", (int)(host - daemon), daemon);
		if (getaddrinfo(host + 1, port, &want, &found) != 0) return -1;
		fd = socket(AF_INET, SOCK_STREAM, 0);
		int r = fd < 0 ? -1 : connect(fd, found->ai_addr, found->ai_addrlen);
		freeaddrinfo(found);
		if (r < 0) return fd < 0 ? -1 : (close(fd), -1);
		setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
	}
	if (fd >= MAX_MAILBOXES) return close(fd), -1;
	setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &size, sizeof size);
	setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &size, sizeof size);
	return fd;
}

// handshake speaks with the daemon until it has accepted the session.
static int handshake(int fd, const char *name, int membership) {
	unsigned char hello[5 + MAX_PRIVATE_NAME] = {4, 4, 0, membership != 0, (unsigned char)strlen(name)}, answer[128];
	char methods[90] = "NULL";
	memcpy(hello + 5, name, hello[4]);
	if (!send_all(fd, hello, 5u + hello[4]) || !receive_all(fd, answer, 1)) return CONNECTION_CLOSED;
	if (answer[0] >= 128) return (signed char)answer[0];
	if (!receive_all(fd, answer, answer[0]) || !send_all(fd, methods, sizeof methods) || !receive_all(fd, answer, 1))
		return CONNECTION_CLOSED;
	if (answer[0] != ACCEPT_SESSION) return (signed char)answer[0];
	if (!receive_all(fd, answer, 4) || answer[3] >= MAX_GROUP_NAME || !receive_all(fd, names[fd], answer[3]))
		return CONNECTION_CLOSED;
	return ACCEPT_SESSION;
}

int SP_connect(const char *daemon, const char *name, int priority, int membership, mailbox *mbox, char *private_group) {
	(void)priority;
	if (strlen(name) > MAX_PRIVATE_NAME) return REJECT_ILLEGAL_NAME;
	int fd = dial(daemon);
	if (fd < 0) return COULD_NOT_CONNECT;
	memset(names[fd], 0, MAX_GROUP_NAME);
	int result = handshake(fd, name, membership);
	if (result != ACCEPT_SESSION) return close(fd), result;
	memcpy(private_group, names[fd], MAX_GROUP_NAME);
	*mbox = fd;
	return result;
}

static int submit(mailbox m, uint32_t type, const char *group, int16 kind, int length, const char *data) {
	struct {
		struct header header;
		char group[MAX_GROUP_NAME];
	} first = {{type | ENDIAN_RESERVED, "", 1, (uint32_t)(uint16_t)kind << 8 | ENDIAN_RESERVED, length}, ""};
	memcpy(first.header.name, names[m], MAX_GROUP_NAME);
	strncpy(first.group, group, MAX_GROUP_NAME - 1);
	if (!send_all(m, &first, sizeof first) || !send_all(m, data, (size_t)length)) return CONNECTION_CLOSED;
	return length;
}

int SP_join(mailbox m, const char *group) { return submit(m, JOIN, group, 0, 0, NULL); }

int SP_multicast(mailbox m, service type, const char *group, int16 kind, int length, const char *data) {
	return submit(m, (uint32_t)type, group, kind, length, data);
}

int SP_poll(mailbox m) {
	int bytes = 0;
	return ioctl(m, FIONREAD, &bytes) < 0 ? ILLEGAL_SESSION : bytes;
}

// SP_receive ends the session if a buffer is too short.
int SP_receive(mailbox m, service *type, char sender[MAX_GROUP_NAME], int max_groups, int *num_groups,
	char groups[][MAX_GROUP_NAME], int16 *kind, int *endian_mismatch, int max_length, char *data) {
	struct header h;
	if (!receive_all(m, &h, sizeof h)) return CONNECTION_CLOSED;
	if (h.groups < 0 || h.groups > max_groups || h.length < 0 || h.length > max_length) {
		shutdown(m, SHUT_RDWR);
		return h.groups > max_groups ? GROUPS_TOO_SHORT : BUFFER_TOO_SHORT;
	}
	if (!receive_all(m, groups, (size_t)h.groups * MAX_GROUP_NAME) || !receive_all(m, data, (size_t)h.length))
		return CONNECTION_CLOSED;
	*type = (service)(h.type & ~ENDIAN_RESERVED);
	memcpy(sender, h.name, MAX_GROUP_NAME);
	*num_groups = h.groups;
	*kind = (int16)(h.hint >> 8);
	*endian_mismatch = 0;
	return h.length;
}
