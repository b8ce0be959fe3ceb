// SPDX-License-Identifier: Apache-2.0

// This member uses plain sockets: one call for each message, without ordering or retransmission.
//
//	raw multicast GROUP PORT ME ADDRESS...   UDP, one send to a group
//	raw segment GROUP PORT ME ADDRESS...     the same, but many datagrams in one call (UDP_SEGMENT, UDP_GRO)
//
// The addresses are those of all members, in order. Each member also sends to itself.

#define _GNU_SOURCE
#include "load.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/udp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

enum { BUFFER = 32 << 20, BATCH = 64 };

static int in, out;
static struct sockaddr_in to;

static void must(int r, const char *what) {
	if (r < 0) die(1, "%s: %s", what, strerror(errno));
}

static int udp_send(const void *data, size_t bytes) {
	if (sendto(out, data, bytes, 0, (struct sockaddr *)&to, sizeof to) < 0 && errno != ENOBUFS && errno != EAGAIN)
		die(1, "sendto: %s", strerror(errno));
	return 1;
}

static void udp_receive(void) {
	static char buf[1 << 16];
	for (int i = 0; i < BATCH; i++) {
		ssize_t k = recv(in, buf, sizeof buf, MSG_DONTWAIT);
		if (k < 0 && (errno == EAGAIN || errno == EINTR)) return;
		must(k, "recv");
		received(buf, k);
	}
}

// Messages of one size that wait for segment_flush. The kernel cuts them into datagrams, which must fit the MTU.
enum { MAX_SEGMENT = 1472, MAX_KEPT = 65000 };
static char kept[MAX_KEPT];
static int kept_count, kept_size;

static void segment_flush(void) {
	static int size; // that the socket has
	if (kept_count == 0) return;
	if (size != kept_size) {
		size = kept_size;
		must(setsockopt(out, SOL_UDP, UDP_SEGMENT, &size, sizeof size), "UDP_SEGMENT");
	}
	udp_send(kept, kept_count * size);
	kept_count = 0;
}

static int segment_send(const void *data, size_t bytes) {
	if (bytes > MAX_SEGMENT) die(2, "segments have at most %d bytes", MAX_SEGMENT);
	if ((int)bytes != kept_size || kept_count == BATCH || (kept_count + 1) * bytes > MAX_KEPT) segment_flush();
	kept_size = bytes;
	memcpy(kept + kept_count++ * bytes, data, bytes);
	return 1;
}

static void segment_receive(void) {
	static char buf[1 << 16];
	for (int i = 0; i < BATCH; i++) {
		_Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
		struct iovec v = {buf, sizeof buf};
		struct msghdr m = {.msg_iov = &v, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
		int k = recvmsg(in, &m, MSG_DONTWAIT), size = k;
		if (k < 0 && (errno == EAGAIN || errno == EINTR)) return;
		must(k, "recvmsg");
		struct cmsghdr *c = CMSG_FIRSTHDR(&m);
		if (c && c->cmsg_level == SOL_UDP && c->cmsg_type == UDP_GRO) memcpy(&size, CMSG_DATA(c), sizeof size);
		for (int at = 0; at < k; at += size) received(buf + at, k - at < size ? k - at : size);
	}
}

static void big(int fd, int force, int plain) {
	int size = BUFFER;
	if (setsockopt(fd, SOL_SOCKET, force, &size, sizeof size) < 0) setsockopt(fd, SOL_SOCKET, plain, &size, sizeof size);
}

static void udp(char **argv, int me) {
	int port = atoi(argv[3]), one = 1;
	in = socket(AF_INET, SOCK_DGRAM, 0);
	must(in, "socket");
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_port = htons(port)};
	at.sin_addr.s_addr = inet_addr(argv[2]);
	must(setsockopt(in, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one), "SO_REUSEADDR");
	must(bind(in, (struct sockaddr *)&at, sizeof at), "bind");
	big(in, SO_RCVBUFFORCE, SO_RCVBUF);
	out = socket(AF_INET, SOCK_DGRAM, 0);
	must(out, "socket");
	big(out, SO_SNDBUFFORCE, SO_SNDBUF);
	to = at;
	struct ip_mreq m = {.imr_multiaddr = at.sin_addr, .imr_interface.s_addr = inet_addr(argv[5 + me])};
	must(setsockopt(in, IPPROTO_IP, IP_ADD_MEMBERSHIP, &m, sizeof m), "IP_ADD_MEMBERSHIP");
	must(setsockopt(out, IPPROTO_IP, IP_MULTICAST_IF, &m.imr_interface, sizeof m.imr_interface), "IP_MULTICAST_IF");
}

int main(int argc, char **argv) {
	if (argc < 6 || argc - 5 > MAX_MEMBERS) die(2, "arguments: multicast|segment GROUP PORT ME ADDRESS...");
	if (strcmp(argv[1], "multicast") != 0 && strcmp(argv[1], "segment") != 0) die(2, "the mode is multicast or segment");
	int me = atoi(argv[4]), n = argc - 5;
	struct link l = {.lossy = true, .send = udp_send, .receive = udp_receive};
	udp(argv, me);
	if (strcmp(argv[1], "segment") == 0) {
		l = (struct link){.lossy = true, .send = segment_send, .flush = segment_flush, .receive = segment_receive};
		must(setsockopt(in, SOL_UDP, UDP_GRO, &(int){1}, sizeof(int)), "UDP_GRO");
	}
	l.fd = in;
	return load(&l, me, n);
}
