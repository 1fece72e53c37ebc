package taskcmd

import (
	"fmt"
	"strings"

	"holdfast/client"
)

func volumeUses(r *client.TaskResult) string {
	var uses []string
	for _, use := range r.Volumes {
		text := fmt.Sprintf("%s: read version %d", use.Name, use.Read)
		if use.Published != 0 {
			text += fmt.Sprintf(", published %d", use.Published)
		}
		uses = append(uses, text)
	}
	return strings.Join(uses, "; ")
}
