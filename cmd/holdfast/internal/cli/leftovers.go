package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast/client"
)

// LeftoverTable has columns for reasons, last uses and suspensions only if there are any.
func (a *App) LeftoverTable(items []client.Leftover) *Table {
	head := []string{"KIND", "ID", "NAME", "NAMESPACE", "OWNER"}
	var rows [][]string
	for _, item := range items {
		rows = append(rows, []string{item.Kind, item.ID, item.Name, item.Namespace, item.Owner})
	}
	optional := func(title string, cell func(client.Leftover) string) {
		if !slices.ContainsFunc(items, func(item client.Leftover) bool { return cell(item) != "" }) {
			return
		}
		head = append(head, title)
		for i, item := range items {
			rows[i] = append(rows[i], cell(item))
		}
	}
	optional("REASON", func(item client.Leftover) string { return item.Reason })
	optional("LAST USED", func(item client.Leftover) string { return Stamp(item.LastUsedAt) })
	optional("SUSPENDED", func(item client.Leftover) string { return item.Suspended })
	t := a.Table(head...)
	for _, row := range rows {
		t.Row(row...)
	}
	return t
}

// NoteLeftovers prints entries to standard error, so that standard output has only a command's own result.
func (a *App) NoteLeftovers(items []client.Leftover) {
	if !a.JSON && !a.Quiet && len(items) > 0 {
		a.LeftoverTable(items).PrintThings(a.Err)
	}
}

// CountKinds returns a text such as "1 job(s), 2 token(s)".
func CountKinds(counts map[string]int) string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%d %s(s)", counts[kind], Clean(kind)))
	}
	return strings.Join(parts, ", ")
}

// WarnOfFailures prints why entries could not be stopped or transferred.
func (a *App) WarnOfFailures(l *client.Leftovers) {
	for _, item := range l.Items {
		if item.Error != "" {
			a.Warn("%s", Clean(strings.TrimSpace(item.Kind+" "+item.ID)+": "+item.Error))
		}
	}
}

// May reports whether the caller holds an action. Trying it instead would be recorded as a denial.
func May(ctx context.Context, cl *client.Client, action string) bool {
	d, err := cl.CanI(ctx, action)
	return err == nil && d.Allowed
}

// NoteStranded follows a change that may have taken rights from many. It lists the work that they have left.
func (a *App) NoteStranded(ctx context.Context, cl *client.Client) {
	if a.Quiet || !May(ctx, cl, "list-owned") {
		return
	}
	l, err := cl.ListOwned(ctx, client.LeftoverQuery{})
	if err != nil {
		a.Note("%s", Clean(err.Error()))
	} else if len(l.Items) > 0 {
		a.NoteLeftovers(l.Items)
		a.Note("the owners of %s have lost a right; 'holdfast user leftovers' lists this work again", CountKinds(l.Counts))
	}
}
