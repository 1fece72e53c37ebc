// Package taskspec turns the spec of a request into that of the state, and back. Tasks,
// the steps of jobs and workspaces all take this way.
//
// Convert checks a spec by itself and fills in defaults. An Admitter then holds it against
// the policy and the cluster's state, and adds what the scheduler needs to know. Show is
// the reverse of Convert, without secrets. fields.go lists the fields of features.
//
// # A namespace's limits
//
// A namespace holds at most 10,000 role bindings, and its admins can create tokens until it has
// 1,000.
//
// Arrays leave a tenth of the queue free for single tasks, and another tenth for the arrays of
// users who have nothing queued at that priority. Requeued preempted tasks never cause an ordinary
// task to be refused.
//
// A namespace can have a ceiling on each task's CPU limit. A lower ceiling also applies to the
// tasks that jobs and schedules create from then on, and to a workspace's next start. The ceiling
// does not limit what a task reserves with --cpus.
//
// A namespace can also limit its tasks' timeouts. A timeout and its --grace together may exceed the
// limit by 30 seconds, or by the quota's --max-grace if that is set. More is refused, and a task
// without a timeout gets what its grace leaves. A partition's grace does not count.
//
// Work that was submitted earlier keeps its timeout, also in a retry. Its owner can lower that, but
// not raise it beyond the limit.
//
// Each tick of a schedule is a new job. Without a timeout, it gets the limit of that time. If its
// own is too long, the tick fails and the schedule says why.
//
// A longer timeout that an operator has given survives later changes and retries. sinfo and sbatch
// use the lower of the namespace's limit and a partition's max_time.
//
// # Adding a field
//
// A new field of the spec takes five steps:
//
//  1. client/task.go: add it to TaskSpec, with omitempty and a doc tag. Spec files, OpenAPI and all
//     three transports now read it.
//  2. fsm/spec_task.go: append it to Spec, or to Shape if the state machine or scheduler reads it. The
//     level tag gives its feature level and API name: cbor:"80,keyasint,omitempty" level:"15,gpus".
//     Until every node knows that level, a spec that sets the field is refused with the names of the
//     nodes to upgrade. Its default must be the zero value. If it names a blob, add that in Spec.AddRefs.
//  3. This package: convert, admit and show it as secretrefs.go does, and list those functions in
//     fields.go.
//  4. Use it in an attempt.Hook, which runs on the worker before each attempt's sandbox starts. Follow
//     node/internal/security/secrets/deliver.go, and the recipe in package attempt.
//  5. Add a flag to specFeatures in cmd/holdfast/internal/clispec, put it in a group
//     (runner/flaggroups.go), and run "make docs".
//
// The hand-written codecs need no change: they leave fields that they do not know to the CBOR library.
package taskspec
