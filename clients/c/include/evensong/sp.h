/* SPDX-License-Identifier: Apache-2.0 */
/* Evensong's C library: group communication through a daemon. Programs written for Spread 4.4 compile unchanged. */
/*
 * A signal handler may time out a call with siglongjmp, but only while the call is blocked:
 *
 * - If it waited for a message, the next call receives it. If it had read a part of it, the connection ends.
 * - If it waited for space in the socket buffer, the connection ends, because a part of the message may be sent.
 * - If it waited for another thread, the connection stays open. An SP_ message may still go out with a later one, whole
 *   and in order. If you repeat the call, it can arrive twice.
 *
 * In the first two cases, call the function again in the same thread: other threads wait until then. After a jump, the
 * descriptor can stay open although SP_disconnect has ended the connection.
 */
#ifndef EVENSONG_SP_H
#define EVENSONG_SP_H

#include "sp_events.h"
#include "sp_func.h"

#define EVENSONG_VERSION "0.9.0"
#define SPREAD_VERSION 0x04040000
#define DEFAULT_SPREAD_PORT 4803

/* Service levels, of which a message has one */
#define UNRELIABLE_MESS 0x00000001
#define RELIABLE_MESS 0x00000002
#define FIFO_MESS 0x00000004
#define CAUSAL_MESS 0x00000008
#define AGREED_MESS 0x00000010
#define SAFE_MESS 0x00000020
#define REGULAR_MESS 0x0000003f

#define SELF_DISCARD 0x00000040 /* do not deliver the message to its sender */
#define DROP_RECV 0x01000000    /* for SP_receive: truncate the message to the buffers */

/* Membership messages and their causes */
#define CAUSED_BY_JOIN 0x00000100
#define CAUSED_BY_LEAVE 0x00000200
#define CAUSED_BY_DISCONNECT 0x00000400
#define CAUSED_BY_NETWORK 0x00000800
#define REG_MEMB_MESS 0x00001000
#define TRANSITION_MESS 0x00002000
#define MEMBERSHIP_MESS 0x00003f00

#define REJECT_MESS 0x00400000 /* a message of ours that the daemon refused */

/* Bits that programs must not use */
#define RESERVED 0x003fc000
#define ENDIAN_RESERVED 0x80000080

#define Is_unreliable_mess(type) ((type) & UNRELIABLE_MESS)
#define Is_reliable_mess(type) ((type) & RELIABLE_MESS)
#define Is_fifo_mess(type) ((type) & FIFO_MESS)
#define Is_causal_mess(type) ((type) & CAUSAL_MESS)
#define Is_agreed_mess(type) ((type) & AGREED_MESS)
#define Is_safe_mess(type) ((type) & SAFE_MESS)
#define Is_regular_mess(type) (((type) & REGULAR_MESS) && !((type) & REJECT_MESS))
#define Is_self_discard(type) ((type) & SELF_DISCARD)
#define Is_reg_memb_mess(type) ((type) & REG_MEMB_MESS)
#define Is_transition_mess(type) ((type) & TRANSITION_MESS)
#define Is_caused_join_mess(type) ((type) & CAUSED_BY_JOIN)
#define Is_caused_leave_mess(type) ((type) & CAUSED_BY_LEAVE)
#define Is_caused_disconnect_mess(type) ((type) & CAUSED_BY_DISCONNECT)
#define Is_caused_network_mess(type) ((type) & CAUSED_BY_NETWORK)
#define Is_membership_mess(type) (((type) & MEMBERSHIP_MESS) && !((type) & REJECT_MESS))
#define Is_reject_mess(type) ((type) & REJECT_MESS)
#define Is_self_leave(type) (((type) & CAUSED_BY_LEAVE) && !((type) & (REG_MEMB_MESS | TRANSITION_MESS)))

/* Results */
#define ACCEPT_SESSION 1
#define ILLEGAL_SPREAD (-1)
#define COULD_NOT_CONNECT (-2)
#define REJECT_QUOTA (-3)
#define REJECT_NO_NAME (-4)
#define REJECT_ILLEGAL_NAME (-5)
#define REJECT_NOT_UNIQUE (-6)
#define REJECT_VERSION (-7)
#define CONNECTION_CLOSED (-8)
#define REJECT_AUTH (-9)
#define ILLEGAL_SESSION (-11)
#define ILLEGAL_SERVICE (-12)
#define ILLEGAL_MESSAGE (-13)
#define ILLEGAL_GROUP (-14)
#define BUFFER_TOO_SHORT (-15)
#define GROUPS_TOO_SHORT (-16)
#define MESSAGE_TOO_LONG (-17)
#define NET_ERROR_ON_SESSION (-18)
#define SP_BUG (-19)

/* Change the byte order of a number that another machine wrote. */
#define Flip_int16(type) ((int16)((((unsigned int)(type) >> 8) & 0x00ff) | (((unsigned int)(type) << 8) & 0xff00)))
#define Flip_int32(type)                                                                                \
	((int32)((((unsigned int)(type) >> 24) & 0x000000ff) | (((unsigned int)(type) >> 8) & 0x0000ff00) | \
		(((unsigned int)(type) << 8) & 0x00ff0000) | (((unsigned int)(type) << 24) & 0xff000000)))

#endif
