package layout

import (
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/sysfiles"
)

// TaskID is the user and group of a task inside, unless Spec.User is set.
const TaskID = 1000

// SystemDirs are shown to every sandbox as they are.
var SystemDirs = []string{"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32"}

// MountTable is where /etc/mtab leads, as in Docker.
const MountTable = "/proc/self/mounts"

// BuildDir has all that the runtime adds to the root of a build.
const (
	BuildDir      = "/dev/.build"
	BuildSudoPath = BuildDir + "/sudo"
)

// SecretsFolder is where secrets are.
const SecretsFolder = "/run/secrets"

// The real sudo cannot work in a sandbox, which has one user and ignores setuid bits.
// In a writable root that user owns every file already, so all that a command
// lacks is the belief that it is root. This program provides that, mounted at SudoPath.
const SudoPath = "/usr/local/bin/sudo"

// NodeSudoPath is its place where /usr is the node's.
const NodeSudoPath = NodeProgramsBin + "/sudo"

// NodeProgramsBin has sudo, and the usual names of programs where the node lacks them.
const NodeProgramsBin = "/opt/holdfast/bin"

// CarriedDirs are the sandbox's own mounts, which move into a root file system.
var CarriedDirs = []string{"/dev", "/proc", "/sys", "/tmp"}

// InScratch says whether a folder is one that every sandbox can have its own
// mount points in.
func InScratch(target string) bool {
	return linux.Within(target, "/tmp") || linux.Within(target, "/dev/shm")
}

// CgroupDir lies within the view.
const CgroupDir = sysfiles.LimitsDir + "/cgroup"

// BootIDPath is covered by BootIDFile, which each sandbox gets anew. The host's would tell
// two tasks that they share a machine.
const BootIDPath, BootIDFile = "/proc/sys/kernel/random/boot_id", ".boot_id"

// The names of the secrets that hold CAs.
const (
	CABundleSecret       = ".egress-ca.pem"
	JavaTrustStoreSecret = ".egress-ca.p12"
	ChromiumPolicySecret = ".egress-chromium.json"
)

// Namespaces are those that every sandbox has of its own. A sandbox shares its
// user namespace's parent and the time namespace with its launcher, and nothing
// else.
var Namespaces = []string{"user", "pid", "mnt", "net", "ipc", "uts", "cgroup", "time"}
