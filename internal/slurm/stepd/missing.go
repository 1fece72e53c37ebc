package stepd

import (
	"crypto/sha256"
	"fmt"
)

// missingDir has the stubs of programs that the submitter's PATH has and the job lacks.
const missingDir = Dir + "/missing"

// StubDir returns where a job has the stubs for one directory of its PATH.
func StubDir(dir string) string {
	sum := sha256.Sum256([]byte(dir))
	return fmt.Sprintf("%s/%x", missingDir, sum[:8])
}
