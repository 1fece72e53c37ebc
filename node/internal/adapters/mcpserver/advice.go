package mcpserver

import (
	"errors"
	"strings"

	"holdfast/client"
	"holdfast/internal/lazyregexp"
)

// toolTerms rewrites the API's messages for a model, which knows tools and their
// arguments, but not the CLI or the fields of a spec. A command that has no tool stays as it is.
// Of two texts that begin alike, the longer must come first.
var toolTerms = translator{strings.NewReplacer(
	"; see holdfast workspace ps and holdfast workspace get", "",
	"start it with holdfast workspace start ", "start it with workspace_create, and set both workspace and from to ",
	", or create it with holdfast template create", "; the user can create one",
	"already exists: delete it, or choose another name", "already exists: choose another name",
	"named saves: delete some first", "named saves: ask the user to delete some",
	"holdfast workspace create", "workspace_create",
	"holdfast workspace delete", "workspace_delete",
	"holdfast workspace exec --detach", "workspace_start_process",
	"exec --detach", "workspace_start_process",
	"holdfast workspace fork", "workspace_fork",
	"holdfast workspace get", "workspace_list",
	"holdfast workspace hosts", "workspace_hosts",
	"holdfast workspace kill", "workspace_stop_process",
	"holdfast workspace list", "workspace_list",
	"holdfast workspace preview", "workspace_preview",
	"holdfast workspace saves", "template_list",
	"holdfast workspace save", "workspace_save",
	"holdfast workspace stop", "workspace_stop",
	"holdfast template list", "template_list",
	"holdfast get ", "get_task ",
	"--from ", "from=",
	"--fresh-outputs (fresh_outputs)", "fresh_outputs",
	"--keep-outputs (keep_outputs)", "keep_outputs",
	"--image (image)", "image",
	"--runtime (runtime)", "runtime",
	"--writable (writable)", "writable",
	"--add instead", "with add instead",
	"--name SAVE", "name=SAVE",
	"--image and --writable", "image and writable",
	", which --no-volumes leaves out", "",
	"another --service", "an entry to services",
	"--allow-host ", "allow_hosts=",
	"--memory (resources.memory_bytes)", "memory_mib",
	"--max-cpus (resources.max_cpu_millis)", "max_cpu_millis",
	"--pids (resources.pids)", "processes",
	"--disk (disk_bytes)", "disk_mib",
	"--memory above", "memory_mib above",
	"--pids above", "processes above",
	"delete files, or raise --memory", "delete files, or raise memory_mib",
	"delete files, or raise --disk", "delete files, or raise disk_mib",
	"if the program copes with that, use --tolerate-limits (tolerate_limits)", "the command itself exited with 0",
	", or add --kill-background (kill_background) if its work does not matter", "",
)}

type translator struct{ terms *strings.Replacer }

// dismissal ends a notice that no tool can dismiss.
var dismissal = lazyregexp.New(` \('holdfast [^']*' dismisses this\)`)

// Replace returns a message in the terms of the tools.
func (t translator) Replace(message string) string {
	return t.terms.Replace(dismissal().ReplaceAllString(message, ""))
}

// argumentNames maps the location of an invalid field to the argument that sets it.
var argumentNames = strings.NewReplacer(
	"body.", "", "spec.", "", "query.", "", "path.id", "task_id",
	"steps[0].", "", "files_from", "from or template",
	"resources.memory_bytes", "memory_mib, in bytes",
	"resources.cpu_millis", "cpu_millis",
	"resources.max_cpu_millis", "max_cpu_millis",
	"resources.pids", "processes",
	"disk_bytes", "disk_mib, in bytes",
)

// explain returns an API error in the terms of the tools, and any other unchanged.
func explain(err error) error {
	p, ok := errors.AsType[*client.Problem](err)
	if !ok {
		return err
	}
	lines := []string{p.Detail}
	if p.Detail == client.SeeErrors {
		lines = nil
	}
	for _, field := range p.Errors {
		lines = append(lines, argumentNames.Replace(field.Location)+": "+field.Message)
	}
	text := strings.Replace(err.Error(), p.Error(), strings.Join(lines, "\n"), 1)
	return errors.New(toolTerms.Replace(text))
}

// shellSyntax marks a shell line that was passed as the name of a program.
const shellSyntax = " \t\n|&;<>$"

// hintsFor says what to do about the way in which a command ended.
func hintsFor(reason string, command []string) []string {
	switch {
	case reason == "timeout":
		return []string{"Raise timeout_seconds if the command needs longer."}
	case reason == "start_failed" && len(command) > 0 && strings.ContainsAny(command[0], shellSyntax):
		return []string{`The first element of command must be a program that the sandbox has. Write a shell line as ["sh", "-c", "..."].`}
	}
	return nil
}
