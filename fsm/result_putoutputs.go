package fsm

// PutOutputs records a chunk, and that it is all of an attempt's outputs, in one commit.
type PutOutputs struct {
	Put     PutBlob `cbor:"1,keyasint"`
	Task    TaskID  `cbor:"2,keyasint"`
	Attempt uint32  `cbor:"3,keyasint"`
}

func (c *PutOutputs) validate() error { return c.Put.validate() }

func (c *PutOutputs) featureLevel() uint32 {
	return levelIf(c.Put.featureLevel() == PackLevel, PackLevel)
}

// CmdPutOutputs applies a PutOutputs.
var CmdPutOutputs = DefineCommand(28, "put_outputs", PutOutputsLevel, func(tx *Tx, c *PutOutputs) Result {
	if r := putBlob(tx, &c.Put); r.Code != OK {
		return r
	}
	files := TaskFiles{Namespace: c.Put.Blob.Namespace, Task: c.Task, Attempt: c.Attempt, Outputs: c.Put.Blob.Digest}
	return setTaskFiles(tx, &SetTaskFiles{Put: []TaskFiles{files}})
})
