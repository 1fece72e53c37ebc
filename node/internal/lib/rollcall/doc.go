// Package rollcall decides when an orchestrator may stop or replace the next server.
//
// A cluster has three memberships: the list of peers in each server's configuration, the voters,
// and the servers that hold the stored files. The rule that ties them together is that a
// replacement never lowers what the cluster tolerates:
//
//   - A new server settles only when it has the vote that is waiting for it, and then holds its
//     copies of the files.
//   - A server whose list has shrunk settles only when the voters have shrunk too.
//   - A sole server, and a voter that restarts while another is down, settle at once, because
//     the same probe decides who gets clients.
//
// Everything here is pure. TestOrchestratorModel runs it with autopilot and package formation.
package rollcall
