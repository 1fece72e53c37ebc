package sandbox

import "holdfast/sandbox/internal/lateoutput"

// DiscardedOutput is part of the Result.Message of a command whose output was cut short.
var DiscardedOutput = lateoutput.Discarded
