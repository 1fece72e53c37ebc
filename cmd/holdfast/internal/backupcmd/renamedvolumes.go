package backupcmd

import (
	"context"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// warnOfRenamedVolumes follows a restore. If it cannot look, the volumes' own notices still say so.
func warnOfRenamedVolumes(ctx context.Context, a *cli.App, cl *client.Client) {
	namespaces, err := cl.Namespaces(ctx)
	if err != nil {
		return
	}
	for _, namespace := range namespaces.Namespaces {
		list, err := cl.VolumesIn(ctx, namespace.Name)
		if err != nil {
			continue
		}
		for _, v := range list.Volumes {
			if v.FormerName != "" {
				a.WarnIfAny("in namespace " + v.Namespace + ", " + v.Notice)
			}
		}
	}
}
