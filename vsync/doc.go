// SPDX-License-Identifier: Apache-2.0

// Package vsync adds view synchrony to a client session.
//
// All members that move from one view of a group to the next have received the same messages in between. Each message
// arrives in the view in which it was sent. So replicas that change their state only by messages are identical whenever
// a view begins. In package client a message can arrive in a later view.
//
// Before a view ends, each member receives a [FlushRequest]. It sends its last messages to the old members, and answers
// with [Conn.Flush]. The new view begins when all members have answered.
//
//	c, err := vsync.Dial(ctx, "evensong://localhost")
//	if err != nil {
//		log.Fatal(err)
//	}
//	defer c.Close()
//	c.Join(ctx, "ledger")
//	for ev, err := range c.Events(ctx) {
//		if err != nil {
//			log.Fatal(err)
//		}
//		switch ev := ev.(type) {
//		case *vsync.View:
//			fmt.Println("members:", ev.Members)
//		case *vsync.Message:
//			fmt.Printf("%s says %s\n", ev.Sender, ev.Data)
//		case *vsync.FlushRequest:
//			c.Flush(ctx, ev.Group)
//		}
//	}
//
// With [WithAutoFlush] the package answers the requests, and the program sees none.
//
// A [Replica] transfers the state of a group to new members, and chooses one state when partitions merge.
//
// # Pitfalls
//
//   - All members of a group must use this package or Spread's flush library. A member that uses package client never
//     answers.
//   - A member that does not answer delays the view for all. After 30 s the others receive a [Stuck] event. In the
//     Evensong protocol, their daemon also removes the member. See [WithFlushTimeout].
//   - After Flush a program cannot send to the group until the next view. Send returns [ErrIllegalState]. With
//     WithAutoFlush it waits for the view instead.
//   - A program sends in the view that it has received last. While a newer view waits to be received, Send returns
//     [ErrIllegalState].
//   - Messages are ordered within each group, not between groups.
//   - A member that stops receiving also blocks the next view, because it never sees the flush request.
//
// # Concurrency and memory
//
// All methods of [Conn] may be called concurrently. Close returns after all goroutines of the session have ended. Send
// and Multicast copy their data. Events belong to the program that receives them.
//
// # Programs written for Spread's flush library
//
// The package speaks the protocol of that library, so C and Go programs can be members of one group. Each C function
// has a counterpart:
//
//	FL_connect, FL_disconnect               Dial, Close
//	FL_join, FL_leave, FL_flush             Join, Leave, Flush
//	FL_multicast, FL_scat_multicast         Multicast, MulticastParts
//	FL_subgroupcast, FL_scat_subgroupcast   Subgroupcast, SubgroupcastParts
//	FL_unicast, FL_scat_unicast             Unicast
//	FL_receive, FL_scat_receive             Next, TryNext
//	FL_more_msgs, FL_poll                   Buffered, Waiting
//	FL_error, FL_version                    the error's text, ProtocolVersion
package vsync
