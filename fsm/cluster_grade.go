package fsm

import (
	"cmp"
	"fmt"
	"time"
)

const (
	// GradeLease is how long a run of the security grade excludes others, unless it ends sooner.
	GradeLease = 3 * time.Minute

	maxGrades      = 100
	maxGradeReport = 256 << 10
)

// Grade is a run of the security grade. Only the newest can lack a report.
type Grade struct {
	ID        uint64 `cbor:"1,keyasint"`
	StartedAt int64  `cbor:"2,keyasint"`
	Run       string `cbor:"3,keyasint"`           // digest of the runner's secret
	Report    []byte `cbor:"4,keyasint,omitempty"` // JSON
}

// GradeKey returns the key of a grade. Keys sort by age.
func GradeKey(id uint64) string { return fmt.Sprintf("%020d", id) }

// Grades holds the latest runs. A restored cluster earns its own.
var Grades = DefineTable(Table[Grade]{
	Name: "grades", Section: 182, Level: 2, Backup: BackupOmit, Key: func(g Grade) string { return GradeKey(g.ID) },
})

// GradeRun starts or finishes a run. Finishing without a report abandons it.
type GradeRun struct {
	Run    string `cbor:"1,keyasint"`
	Report []byte `cbor:"2,keyasint,omitempty"`
}

func (c *GradeRun) validate() error {
	if len(c.Report) > maxGradeReport {
		return fmt.Errorf("the report has %d bytes (max %d)", len(c.Report), maxGradeReport)
	}
	return validateText("run", c.Run, 1, 64)
}

// LatestGrade returns the newest run, or the zero value.
func LatestGrade(r Reader) Grade {
	if all := Grades.List(r, ""); len(all) > 0 {
		return all[len(all)-1]
	}
	return Grade{}
}

// CmdStartGrade takes the lease.
var CmdStartGrade = DefineCommand(182, "start_grade", 2, func(tx *Tx, c *GradeRun) Result {
	last := LatestGrade(tx)
	if len(last.Report) > 0 {
		last.ID++
	} else if last.ID > 0 && tx.Now()-last.StartedAt < int64(GradeLease) {
		return refuse(CodeConflict, "a security grade is already running: try again when it has finished, within %v", GradeLease)
	}
	Grades.Put(tx, Grade{ID: cmp.Or(last.ID, 1), StartedAt: tx.Now(), Run: c.Run})
	return Result{}
})

// CmdFinishGrade stores the report and releases the lease.
var CmdFinishGrade = DefineCommand(183, "finish_grade", 2, func(tx *Tx, c *GradeRun) Result {
	switch g := LatestGrade(tx); {
	case g.Run != c.Run || len(g.Report) > 0:
		return refuse(CodeConflict, "another security grade has replaced this one")
	case len(c.Report) == 0:
		Grades.Delete(tx, GradeKey(g.ID))
	default:
		g.Report = c.Report
		Grades.Put(tx, g)
		if g.ID > maxGrades {
			Grades.Delete(tx, GradeKey(g.ID-maxGrades))
		}
	}
	return Result{}
})

// SpendJoinToken counts one use of a join token without admitting a node.
type SpendJoinToken struct {
	ID string `cbor:"1,keyasint"`
}

// CmdSpendJoinToken gives the security grade a used token to present.
var CmdSpendJoinToken = DefineCommand(184, "spend_join_token", 2, func(tx *Tx, c *SpendJoinToken) Result {
	t, ok := tokens.Get(tx, c.ID)
	if !ok || t.Role != RoleNode || t.Used >= t.Uses {
		return refuse(CodeNotFound, "no join token %q with a use left", c.ID)
	}
	t.Used++
	tokens.Put(tx, t)
	return Result{}
})
