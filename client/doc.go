// SPDX-License-Identifier: Apache-2.0

// Package client connects a Go program to an Evensong daemon, or to a daemon of the Spread toolkit.
//
// It provides group communication with extended virtual synchrony. A program joins process groups, sends messages to
// them, and learns who the members are. All members of a group receive messages and membership changes in one total
// order.
//
// This program joins a group and prints what happens in it. The command "evensong dev" starts a daemon to try it with.
//
//	ctx := context.Background()
//	c, err := client.Dial(ctx, "4803@localhost")
//	if err != nil {
//		log.Fatal(err)
//	}
//	defer c.Close()
//	c.Join(ctx, "chat")
//	c.Send(ctx, "chat", []byte("hello"))
//	for ev, err := range c.Events(ctx) {
//		if err != nil {
//			log.Fatal(err)
//		}
//		fmt.Println(ev)
//	}
//
// # Pitfalls
//
//   - Requests are asynchronous. [Conn.Join], [Conn.Leave] and [Conn.Multicast] return when the request is in the send
//     buffer. A [View], a [SelfLeave] or the message itself shows that it took effect.
//   - A context limits waiting only. A message that was accepted is sent, even if its context ends afterwards.
//   - A member that only sends must receive too. Otherwise its queues fill up, and the daemon closes the session.
//   - A lost session does not reconnect. Call [Dial] again, or use a [Roamer].
//   - In a network partition, each side receives its own view and continues. [WithPrimary] tells which side has
//     the majority of the daemons.
//   - Delivery is not a commit. Another member can crash before it handles a message that you have received.
//   - A message can arrive in a later view than the one in which it was sent. Package vsync prevents that.
//
// # Two protocols
//
// An address such as "4803@host" selects the Spread protocol, which Spread and Evensong daemons speak. An address that
// begins with "evensong://" selects the Evensong protocol, on the same port. Sessions of both protocols can be members
// of one group.
//
// The Evensong protocol adds longer names and larger messages. It acknowledges requests: [Conn.JoinAcked],
// [Conn.MulticastAcked], [Conn.GroupView]. It gives the reasons why members left and why a session ended:
// [View.Detail], [Error.Reason].
//
// # Concurrency and memory
//
// All methods of [Conn] may be called concurrently. Close returns after all goroutines of the session have ended.
//
// Send and Multicast copy their data. Events belong to the program that receives them. [WithPooledMessages] reuses the
// memory of messages. Messages wait in bounded queues: [WithSendBuffer] and [WithReceiveQueue] set the sizes.
//
// # Programs written for the Spread toolkit
//
// Each C function has a counterpart:
//
//	SP_connect, SP_connect_timeout                    Dial with a context
//	SP_set_auth_method, SP_set_auth_methods           WithAuth
//	SP_disconnect, SP_kill                            Close, Abort
//	SP_join, SP_leave                                 Join, Leave
//	SP_multicast, SP_multigroup_multicast             Multicast
//	SP_scat_multicast, SP_multigroup_scat_multicast   MulticastParts
//	SP_receive, SP_scat_receive                       Next, Events
//	SP_poll                                           Buffered, which counts events, not bytes
//	SP_get_memb_info, SP_get_vs_sets_info,
//	SP_get_vs_set_members                             the fields of View
//	SP_equal_group_ids                                ==
//	SP_error                                          the error's text; codes keep their numbers
//	E_init, E_attach_fd, E_handle_events              a goroutine
//
// Some calls behave differently:
//
//   - Each message has its own memory, so no receive buffer can be too short.
//   - In C, the mess_type of a view is the member's index. Use view.Rank(c.PrivateGroup()).
//   - A name that is too long is an error. C truncates it.
//   - A message without a group is an error. C returns 0.
//   - As in C, a Spread daemon drops a message to more than 43 groups: see [MaxGroupsEverywhere].
//   - A message above 143,120 bytes crashes a Spread daemon. So it is an error, unless [WithMaxMessage] allows it.
package client
