// Package gangnet is the private IP network of a gang's members.
//
//	member -> eth0 -> network.route ==== link ====> network.receive -> eth0 -> member
//	                        '-> eth0 of a member on the same node
//
// A node has one network for each attempt of a gang, whatever the number of its members there. It has a
// peer for each other node of the gang, and links to it with package links. A server says once where the members
// are (roster.go). That never changes within an attempt, so a direct link needs no leader.
//
// A node dials and admits links only when all its members have reached Hook, and so have their files. A link
// thus shows that the other node is ready, and Hook is a barrier that needs no messages of its own.
//
// # Invariants
//
//   - A packet leaves a member only with that member's address as its source. It comes from a link only with the
//     source of a member on that link's node, and only reaches the member that is its destination.
//   - A link names the attempt of member 0, so the members of two attempts never meet.
//   - A packet may be lost, as on any network. TCP in the members recovers from a broken link, which is dialled again.
//   - A network lasts until every member has ended, on all nodes. The kernel thus delivers what a command has left in
//     its sockets, and refuses connections to a member that has ended. The node refuses those to its remote shell (ended.go).
//   - A network's buffers count against its namespace's share, and its copying is limited by its members' CPUs.
//
// A network has two goroutines for each member, one for each peer, two for each link, and one more once its
// members have left. All have ended when the feature's loop returns.
// Lock order: Service.mu, network.mu. Those of a member and a peer are leaves.
package gangnet
