package fsm

// AccountContainers is the ability of a node that lets tasks with a host account run containers.
const AccountContainers = "account-containers"

// JobSocket records the credential that submitted a task which may submit jobs itself. Its
// children inherit the record, so a chain of jobs ends with that credential's revocation.
type JobSocket struct {
	Since    int64    `cbor:"1,keyasint,omitempty"` // the state's time; 0 until the spec is admitted
	SignOuts uint32   `cbor:"2,keyasint,omitempty"` // the owner's User.SignOuts
	Token    string   `cbor:"3,keyasint,omitempty"` // the ID of a personal token
	Scopes   []string `cbor:"4,keyasint,omitempty"` // none is no restriction
}

// ParentAttempt is the attempt that submits a job through its socket.
type ParentAttempt struct {
	Task    TaskID `cbor:"1,keyasint"`
	Attempt uint32 `cbor:"2,keyasint"`
}
