/* SPDX-License-Identifier: Apache-2.0 */
/* View synchrony: all members of a group agree, before a new view, on the messages of the old one.
 * All members of such a group must use these functions. While a member uses SP_ functions, the others get no new view,
 * and no error. Use SP_ functions only for other connections, and to read the body of a view. */
#ifndef EVENSONG_FL_H
#define EVENSONG_FL_H

#include "sp.h"

#define FL_MAX_SCATTER_ELEMENTS 99
#define FL_MIN_LEGAL_MESS_TYPE (-32765)

#define DONT_BLOCK 0x10000000     /* for FL_receive: return WOULD_BLOCK if no message waits */
#define FLUSH_REQ_MESS 0x20000000 /* the view is about to change: finish, then call FL_flush */
#define SUBGROUP_CAST 0x40000000

#define Is_flush_req_mess(type) (((type) & FLUSH_REQ_MESS) != 0)
#define Is_subgroup_mess(type) (((type) & SUBGROUP_CAST) != 0)

#define ILLEGAL_PARAM (-24)
#define WOULD_BLOCK (-25)
#define ILLEGAL_MESSAGE_TYPE (-26)
#define ILLEGAL_STATE (-27)
#define ILLEGAL_RECEIVERS (-28)

#ifdef __cplusplus
extern "C" {
#endif

int FL_lib_init(void); /* optional; a second call returns ILLEGAL_STATE */
void FL_version(int *major_version, int *minor_version, int *patch_version);
void FL_error(int error); /* prints the error's number and text */

int FL_connect(const char *daemon, const char *private_name, int priority, mailbox *mbox, char *private_group);
int FL_disconnect(mailbox mbox);

int FL_join(mailbox mbox, const char *group); /* the first view confirms it; until then, a second call has no effect */
int FL_leave(mailbox mbox, const char *group);

/* Answers a flush request: no more messages in this view. Without memory, it returns SP_BUG and changes nothing.
 * Then call it again, or disconnect: the group waits for the answer. */
int FL_flush(mailbox mbox, const char *group);

/* Sending to a group, to one member, and to several members. The functions return the number of data bytes.
 * Only a member may send to a group, from its first view on. Before, the result is ILLEGAL_GROUP.
 * For a message to one or several members, groups in FL_receive has the receivers, then the group. */
int FL_multicast(mailbox mbox, service service_type, const char *group, int16 mess_type, int mess_len,
	const char *mess);
int FL_scat_multicast(mailbox mbox, service service_type, const char *group, int16 mess_type, const scatter *mess);
int FL_unicast(mailbox mbox, service service_type, const char *group, const char *receiver, int16 mess_type,
	int mess_len, const char *mess);
int FL_scat_unicast(mailbox mbox, service service_type, const char *group, const char *receiver, int16 mess_type,
	const scatter *mess);
int FL_subgroupcast(mailbox mbox, service service_type, const char *group, int num_receivers,
	char receivers[][MAX_GROUP_NAME], int16 mess_type, int mess_len, const char *mess);
int FL_scat_subgroupcast(mailbox mbox, service service_type, const char *group, int num_receivers,
	char receivers[][MAX_GROUP_NAME], int16 mess_type, const scatter *mess);

/* Receiving. *more_mess is the number of messages that the library holds. select does not see them. The libraries of
 * the members also send each other messages: select sees them, but FL_receive keeps them and waits for the next message
 * to the program. So with select, call FL_receive with *service_type = DONT_BLOCK until it returns WOULD_BLOCK.
 * With DROP_RECV, too many groups give GROUPS_TOO_SHORT, unlike in SP_receive.
 * After CONNECTION_CLOSED, NET_ERROR_ON_SESSION, ILLEGAL_SESSION and SP_BUG, the mailbox is closed. */
int FL_receive(mailbox mbox, service *service_type, char sender[MAX_GROUP_NAME], int max_groups, int *num_groups,
	char groups[][MAX_GROUP_NAME], int16 *mess_type, int *endian_mismatch, int max_mess_len, char *mess,
	int *more_mess);
int FL_scat_receive(mailbox mbox, service *service_type, char sender[MAX_GROUP_NAME], int max_groups, int *num_groups,
	char groups[][MAX_GROUP_NAME], int16 *mess_type, int *endian_mismatch, scatter *mess, int *more_mess);
int FL_more_msgs(mailbox mbox);
int FL_poll(mailbox mbox);

/* Where the body of a view has the group ID, the number of names, and the names. After a network change, these are the
 * members that came from the previous view; otherwise the member that joined, left or disconnected.
 * SP_get_memb_info and SP_get_vs_set_members read the body, too. It has only this set. */
int FL_get_gid_offset_memb_mess(void);
int FL_get_num_vs_offset_memb_mess(void);
int FL_get_vs_set_offset_memb_mess(void);

#ifdef __cplusplus
}
#endif
#endif
