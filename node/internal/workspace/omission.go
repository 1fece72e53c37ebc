package workspace

import (
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
)

// Omission is what a save had to leave out. The zero value is a complete save.
type Omission struct {
	Message string // for people
	System  bool   // some of it is outside /work
}

// The reasons in the result of an OpSave that left something out.
const (
	reasonOmitsFiles  = "omits_files"
	reasonOmitsSystem = "omits_system"
)

const systemIncomplete = "the save is incomplete outside /work: "

func incomplete(skipped *blob.Skipped, system bool) Omission {
	switch {
	case skipped.Count == 0:
		return Omission{}
	case system:
		return Omission{Message: systemIncomplete + skipped.String(), System: true}
	}
	return Omission{Message: "the save is incomplete: " + skipped.String()}
}

func (o Omission) result() client.ExecResult {
	result := client.ExecResult{Message: o.Message}
	switch {
	case o.System:
		result.Reason = reasonOmitsSystem
	case o.Message != "":
		result.Reason = reasonOmitsFiles
	}
	return result
}

// OmissionOf reads the result of an OpSave.
func OmissionOf(result *client.ExecResult) Omission {
	system := result.Reason == reasonOmitsSystem
	if result.Reason == "" { // nodes below feature level 4 send only the message
		system = strings.HasPrefix(result.Message, systemIncomplete)
	}
	return Omission{Message: result.Message, System: system}
}
