package gang

// The variables by which a gang's member knows its place.
const (
	RankVariable = "HOLDFAST_RANK"
	SizeVariable = "HOLDFAST_GANG_SIZE"
	// RshVariable names the program that runs a command in another member, as ssh would.
	RshVariable = "HOLDFAST_RSH"
)

// ListenerPort is where each member of a gang takes the commands of the others.
const ListenerPort = 3129

// MemberAddress returns the IPv4 address of a member's eth0, in 198.19.255.0/24.
func MemberAddress(rank int) [4]byte { return [4]byte{198, 19, 255, byte(rank + 1)} }

// RshProgram is the value of RshVariable: `$HOLDFAST_RSH member-1 COMMAND...` behaves like ssh. It also takes
// a member's address, or any name that /etc/hosts gives to one.
//
// A member needs Sandbox.Program set to RshProgram, the variables RankVariable and SizeVariable, and a running
// ListenerCommand. It needs no writable directory and no shell. A command that calls Member.Listen itself
// needs only the two variables, and sets RshVariable to a link with the same last part.
const RshProgram = "/run/holdfast-rsh"

// ListenerCommand serves the other members until it is killed. Run it beside the member's command, with that
// command's user, variables and directory, which the remote commands inherit. It may start before eth0 has its
// address, and after the command. It prints nothing unless it fails.
var ListenerCommand = []string{RshProgram, listenOption}

const listenOption = "--listen"
