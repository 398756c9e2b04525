// Package group provides group membership and barriers, like the ZooKeeper recipes.
//
//	session, err := client.NewSession(ctx)
//	if err != nil {
//		return err
//	}
//	workers := group.New(client, "workers")
//	if _, err := workers.Join(ctx, session, "w1", []byte("10.0.0.1:80")); err != nil {
//		return err
//	}
//	for members, err := range workers.Members(ctx) { // goes on with every change
//		fmt.Println(len(members), "workers", err)
//		break
//	}
//
// The Curator recipes map to this package as follows:
//
//   - GroupMember: call [Group.Join], and [Group.Members] to list the members.
//   - DistributedDoubleBarrier: call [Group.Join], then [Member.Meet] to enter and [Member.Part] to leave.
//   - DistributedBarrier: [Group.Join] sets the barrier, [Member.Leave] removes it, and [Group.Empty] waits for its
//     removal.
//
// A member is a key that its session owns, so it leaves the group when the session ends. If a process dies, that
// happens after the session's TTL and lock delay, 15.5 s by default, or at once under conch supervise. A group needs no setup,
// and disappears with its last member.
//
// Membership is not exclusive and has no fencing token. Use a lock for work that only one process may do at a time.
package group
