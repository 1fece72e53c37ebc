// Package api is the API that every node serves: over HTTP, and for
// submissions over the SDK's pipelined RPC as well.
//
// This package has what the API needs of a node, the listener, and the list of resources
// (resources.go). Each resource is a package in internal, on the server of
// internal/core. Every transport authenticates, rate-limits, authorizes and audits
// through package pipeline.
//
// Invariants:
//   - Nothing is served without a principal and a rule that allows it, but the
//     operations that the policy calls public.
//   - Every spec is held against the cluster's rules of grants, by whichever way
//     it comes.
//   - Every answer that is not a success is an RFC 9457 problem with a type of
//     client's codes; 429 and 503 carry Retry-After. A panic answers internal
//     and says nothing of its cause.
//   - Every mutation and every refusal is audited. A mutation starts only when
//     the audit has room and works; its outcome is recorded before its answer
//     is written. Reads that succeed are not recorded. Over the RPC one record
//     stands for the requests that were read together (see fastFlush), and is
//     written with the last one's outcome.
//   - Nothing outlives its credential or role for long: both are checked again
//     for every group of requests of a session and of lines of a stream, and once
//     a second for idle sessions and other long requests, except a restore.
//   - A request ID goes with every command, so that the Backend may try again.
//     With an Idempotency-Key it is a SHA-256 of principal, operation and key,
//     and of the change itself where something is changed that is there already;
//     without one it is random. The state remembers the IDs of commands that
//     took effect, not their bodies: a key that comes again with another spec is
//     a conflict as long as this node still has the first task.
//   - Bounded: header, URL, body, depth, line, lines in flight, requests at a
//     time (long ones separately; a session is one), requests and bytes of a
//     session without an answer, principals and rates, and every wait.
//
// Goroutines: those of a TLS listener, which end with its Close; see also core and taskapi.
// Locks: tlsListener.mu and connections.mu, neither taken under the other.
//
// # Profiles
//
// The Unix socket serves Go's profiles below /debug/pprof/. They are never served over TCP or a
// job's socket, whatever the token, and the audit log records each as profile-node. A CPU profile
// or a trace lasts 30 seconds by default and at most 600, and one of each runs at a time.
//
// # Details of the HTTP interface
//
// With the header Holdfast-Browser: 1, signing in sets the cookies __Host-holdfast-access and
// __Host-holdfast-refresh. They work only from the same origin, need that header for anything but GET,
// and never work for MCP.
//
// A stale read omits Holdfast-Age if the node has not heard from a leader since its start. A read with
// min_index waits for up to 5 seconds, or 1.5 without a leader. A consistent read waits for 5 seconds,
// a command's outcome for 10, and so does the body of a short request.
//
// A task that gets its namespace's longest timeout matches an earlier one under the same
// Idempotency-Key whatever its timeout, since that limit can change in between. A submission that gets
// source_failed with the status 429 and the reason looking_up goes on when it is repeated with its key.
// Over QUIC, source_failed and registry_failed are invalid.
//
// A stream of tasks gets one line for each task as that becomes durable. The node stops reading while
// 1,024 lines or 4 MiB are in flight, and closes the stream after 2 idle minutes. If a download fails
// midway, the node aborts the connection, so that a partial response cannot look complete.
//
// A node accepts 8,192 HTTPS connections, at most half of them from one address or IPv6 /64. A path and
// query can have 8 KiB, the JSON of a task 512 KiB, and that of a batch 8 MiB. A page has up to 1,000
// tasks and 4 MiB of stored specs. A principal can have 8 blob requests at a time on each node. A
// cluster holds 10,000 tokens.
//
// # Adding a route
//
// Add widgets.go to the package of internal that fits, with a line in its routes.go. A new package is
// listed in resources.go and house_test.go. A route gets authentication, the rate limit, authorization,
// metrics and its OpenAPI entry from core.Register. example_feature_test.go is a complete working
// feature to copy from.
//
//	func (s *Routes) registerWidgets(server *core.Server) {
//		core.Register(server, core.Operation{
//			ID: "create-widget", Access: core.ForOperator, Method: http.MethodPost, Path: "/v1/widgets", Tag: "widgets",
//			Summary: "Create a widget", Description: "Its name must be new.",
//			Mutation: true, Body: client.Widget{}, Problems: []string{client.CodeConflict},
//		}, s.createWidget)
//	}
//
//	func (s *Routes) createWidget(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.Widget], error) {
//		var w client.Widget
//		if p := core.Decode(in.RawBody, &w); p != nil {
//			return nil, p
//		}
//		c.Target = w.Name // for the audit record that every mutation gets
//		index, _, err := s.ProposeChange(ctx, c, fsm.CmdCreateWidget, in.Key, fsm.CreateWidget{Name: w.Name})
//		return &core.Reply[client.Widget]{Freshness: core.Freshness{Index: index}, Body: w}, err
//	}
//
// Follow these rules:
//
//   - To find a route's handler, search for its action in docs/reference/routes.md, such as
//     fork-workspace.
//   - A handler decodes, authorizes, calls and encodes. What decides belongs with the feature, as in
//     node/internal/work/jobs/manager.
//   - Handlers do not have the server. What they need is a field of Routes, which routes.go sets.
//   - ID is the action and Access the least role that holds it. server.DefineAction adds an action
//     without a route. If clients will use it in place of an older route, add it to formerAction, so
//     that stored roles and scopes keep working. Check a single object with s.pipe.Authorize(c.Caller,
//     action, resource), or Check inside a mutation or a list.
//   - A route on a tenant's objects sets Namespaced and acts only in c.Namespace; other routes need a
//     cluster-wide role. Its table sets Namespaced, and its commands call tx.RequireNamespace. Never
//     compare c.Role: it ignores bindings, scopes and confinement.
//   - Rate selects the rate limit. A ForAnyone route has no principal, and is limited per address.
//   - A read takes ReadInput, calls s.Barrier, then reads s.state.
//   - ProposeChange recognizes a retry by key and body. If the body has random or clock values, use
//     s.Propose.
//   - A stream sets Long and Produces, writes to c.W and returns a nil *core.Written. Its context ends
//     within a second of the caller losing access. An upload sets Consumes and MaxBody, and bounds its
//     reads as restoreSnapshot does. To mount an http.Handler, set RawQuery and pass it c.W and
//     c.R.WithContext(ctx).
//   - Refuse with problem.New or pipeline.Errorf. Add a new code to codes in
//     node/internal/framework/problem.
//   - Add a new event type to node/internal/security/events/types.go and docs/operate/events.md;
//     searches and alert rules refuse others.
//   - Define a new Tag in node/internal/api/internal/core/tags.go, and run make docs. Review the least
//     role that it writes: TestServedRoutesForEveryRole and TestServedRoutesForEveryCredential hold the
//     route to it. A new route under /e2b, or an MCP tool, needs a line in
//     node/internal/tests/featuretest/access_credentials_test.go that says whom it admits.
//   - A new route needs a case in chaos/e2e/routes_cases_test.go: the most expensive request that it
//     allows. TestEveryRouteHasACase fails without one, and TestEveryRouteKeepsToItsShare sends many of
//     them at once. The server charges the decoded body and the JSON response to the caller's
//     namespace. A handler that builds much more than it was sent calls c.Reserve first.
//
// In the SDK, client/widget.go gets the JSON types and one method for each route, which calls getAs or
// mutateAs. Add no routes to the fake in internal/clienttest.
package api
