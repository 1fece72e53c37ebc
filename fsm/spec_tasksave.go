package fsm

// TaskSave is a workspace's save from which each attempt of a task gets its files.
type TaskSave struct {
	// Blob is never shown, because whoever knows it can download the files. It is empty for a
	// template without files.
	Blob string `cbor:"1,keyasint,omitempty"`
	// Template is set if the whole namespace may have the files.
	Template string `cbor:"2,keyasint,omitempty"`
	// Native says that the save has no owners, although the task is on gVisor.
	Native bool `cbor:"3,keyasint,omitempty"`
	// Asked is the request's files_from. Admission replaces it by the other fields.
	Asked string `cbor:"4,keyasint,omitempty"`
}
