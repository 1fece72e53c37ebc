package fsm

import "errors"

// A memory image maps the file of its sandbox's agent, which is a build of holdfast. The
// cluster therefore stores each such program for as long as an image needs it.

// ClusterBlobs takes the place of a namespace for the blobs that belong to no tenant.
// It is not a valid name of a namespace, so no request can act in it.
const ClusterBlobs = "_cluster"

// AgentProgram is a stored build of holdfast. The row goes when its blob is collected.
type AgentProgram struct {
	Digest string `cbor:"1,keyasint"` // the SHA-256 of the file
	Blob   string `cbor:"2,keyasint"` // in ClusterBlobs
}

// MemoryImage says which program an image needs. The row goes when the image's blob is
// collected. An image from before MemoryLevel has none, and may need any program.
type MemoryImage struct {
	Namespace string `cbor:"1,keyasint"`
	Blob      string `cbor:"2,keyasint"`
	Agent     string `cbor:"3,keyasint"` // a key of AgentPrograms
}

// AgentPrograms is keyed by digest, and MemoryImages like Blobs.
var (
	AgentPrograms = DefineTable(Table[AgentProgram]{
		Name: "agent_programs", Section: 170, Level: MemoryLevel, Key: func(p AgentProgram) string { return p.Digest },
	})
	MemoryImages = DefineTable(Table[MemoryImage]{
		Name: "memory_images", Section: 171, Level: MemoryLevel, Key: func(i MemoryImage) string { return i.Namespace + "/" + i.Blob },
	})
)

func (p *AgentProgram) validate() error {
	if !ValidDigest(p.Digest) || !ValidDigest(p.Blob) {
		return errors.New("a program needs its own digest and that of its blob")
	}
	return nil
}

// CmdPutAgentProgram stores an AgentProgram. The proposer has checked the digest.
var CmdPutAgentProgram = DefineCommand(156, "put_agent_program", MemoryLevel, func(tx *Tx, p *AgentProgram) Result {
	AgentPrograms.Put(tx, *p)
	_, r := FindBlob(tx, ClusterBlobs, p.Blob)
	return r
})

// nameAgent records which program an image needs, unless that is not stored.
func nameAgent(tx *Tx, image MemoryImage) {
	program, stored := AgentPrograms.Get(tx, image.Agent)
	if !stored {
		return
	}
	MemoryImages.Put(tx, image)
	// A collection that is under way has not seen this reference.
	b, _ := FindBlob(tx, ClusterBlobs, program.Blob)
	touchBlob(tx, b.Key())
	for chunk := range b.Chunks() {
		touchBlob(tx, ClusterBlobs+"/"+chunk)
	}
}

// forgetAgentPrograms deletes the programs that a deleted blob held.
func forgetAgentPrograms(tx *Tx, b Blob) {
	if b.Namespace != ClusterBlobs {
		return
	}
	for program := range AgentPrograms.Scan(tx, "", "") {
		if program.Blob == b.Digest {
			AgentPrograms.Delete(tx, program.Digest)
		}
	}
}
