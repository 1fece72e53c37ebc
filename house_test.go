// Package holdfast_test guards the house itself: who may import whom, and how
// large a file may grow. docs/architecture.md draws the picture.
package holdfast_test

import (
	"bytes"
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "holdfast"

// rooms are the top-level folders and what each may import of the project,
// besides its own sub-folders.
var rooms = map[string][]string{
	"fsm":       {},
	"sandbox":   {},
	"transport": {},
	"client":    {"internal"},
	"internal":  {"client"},
	"consensus": {"fsm"},
	"node":      {"fsm", "sandbox", "transport", "client", "internal", "consensus"},
	"chaos":     {"client", "internal", "transport/faults"},
	"cmd":       {"node", "client", "internal", "chaos", "sandbox"},
}

// extra are imports that the table does not give, each with its reason.
var extra = map[string]string{
	"node/internal/tests/featuretest node": "its tests configure real nodes",
	"node/internal/monitors/grade node":    "its tests configure real nodes",
	"node/nodetest node":                   "it runs real nodes for tests",
	// The simulation keeps the same history as every chaos run, and the same
	// checkers judge it; its tests alone import them.
	"node/internal/tests/sim chaos/history": "the form of a run's history",
	"node/internal/tests/sim chaos/check":   "the checkers of a run's history",
	// One scenario runs in simulation and on real processes.
	"node/internal/tests/sim chaos/scenario":  "a scenario's file, and what its words mean",
	"node/internal/tests/sim chaos/scenarios": "the shipped scenarios; its tests alone",
}

// nodePackages holds a node's features and what they are built from.
const nodePackages = "node/internal/"

// layers are the directories in nodePackages, from the bottom up. A package may import those of
// its own layer and of the layers below. Tests are exempt.
var layers = []string{"lib", "framework", "security", "storage", "work", "monitors", "adapters", "api", "parts", "tests"}

// layerOf returns the index in layers of a directory in nodePackages, or -1.
func layerOf(dir string) int {
	name, _, _ := strings.Cut(strings.TrimPrefix(dir, nodePackages), "/")
	return slices.Index(layers, name)
}

// layerProblem says why one directory may not import another, or nothing.
func layerProblem(from, to string) string {
	if !strings.HasPrefix(from, nodePackages) || !strings.HasPrefix(to, nodePackages) {
		return ""
	}
	own, other := layerOf(from), layerOf(to)
	if own < 0 || own >= other { // TestEveryPackageHasALayer reports the first
		return ""
	}
	return fmt.Sprintf("the layer %q may not import the higher layer %q: pass in what it needs, or move a package to another layer",
		layers[own], layers[other])
}

func TestEveryPackageHasALayer(t *testing.T) {
	entries, err := os.ReadDir(nodePackages)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if e.IsDir() && layerOf(e.Name()) < 0 {
			t.Errorf("%s%s is in no layer: move it into one, no lower than anything that it imports. "+
				"docs/architecture.md#layers says what each layer is for", nodePackages, e.Name())
		}
	}
}

func TestOnlyNodetestIsOutsideInternal(t *testing.T) {
	eachGoFile(t, func(file string, _ []byte) {
		dir := path.Dir(file)
		if strings.HasPrefix(dir, "node/") && dir != "node/nodetest" && !strings.HasPrefix(dir, nodePackages) {
			t.Errorf("%s belongs in a layer of %s", file, nodePackages)
		}
	})
}

func TestLayerProblem(t *testing.T) {
	manager, adapter := nodePackages+"work/workspace/manager", nodePackages+"adapters/e2b"
	if up, down := layerProblem(manager, adapter), layerProblem(adapter, manager); up == "" || down != "" {
		t.Errorf("upwards: %q; downwards: %q", up, down)
	}
}

// apiPackages holds the API's core and its resources.
const apiPackages = "node/internal/api/internal/"

// resources are the packages in apiPackages, and the others there that each may import
// besides core. node/internal/api/resources.go passes those in.
var resources = map[string][]string{
	"core":         {},
	"taskapi":      {},
	"storageapi":   {},
	"volumeapi":    {},
	"secretapi":    {},
	"identityapi":  {},
	"clusterapi":   {},
	"jobapi":       {"storageapi"},
	"workspaceapi": {"storageapi"},
	"previewapi":   {"workspaceapi"},
	"ownerapi":     {"workspaceapi"},
	"mcpapi":       {},
}

// apiImportProblem is importProblem for an import of node/internal/api or a package below it.
func apiImportProblem(from, to string) string {
	if from == "node/internal/api" || (from == "node" || strings.HasPrefix(from, nodePackages+"parts/")) && to == "node/internal/api" {
		return ""
	}
	resource, inAPI := strings.CutPrefix(from, apiPackages)
	allowed, known := resources[resource]
	target := strings.TrimPrefix(to, apiPackages)
	switch {
	case !inAPI:
		return "the API calls features, not the other way"
	case !known:
		return "is not in the list of the API's resources"
	case target == "core" || slices.Contains(allowed, target):
		return ""
	}
	return "resources share code through core or a feature"
}

// cliPackages holds the parts of the command line.
const cliPackages = "cmd/holdfast/internal/"

// cliParts are the packages in cliPackages, and the others there that each may import.
var cliParts = map[string][]string{
	// Shared by the commands.
	"cli":     {},
	"clispec": {"cli"},
	"taskio":  {"cli"},
	"engine":  {"cli", "taskio"},
	"runner":  {"cli", "clispec"},

	// Groups of commands.
	"accesscmd":    {"cli", "clustercmd"},
	"agentcmd":     {"accesscmd", "cli"},
	"backupcmd":    {"cli", "nodecmd", "workspacecmd"},
	"chaoscmd":     {"cli", "nodecmd"},
	"clustercmd":   {"cli", "taskio"},
	"cromwellcmd":  {"cli", "clispec", "engine", "taskio"},
	"deploycmd":    {"cli"},
	"execcmd":      {"cli", "clispec", "taskio"},
	"imagecmd":     {"cli", "clispec", "taskio"},
	"jobcmd":       {"cli", "clispec", "taskio"},
	"logincmd":     {"cli", "nodecmd", "taskio", "uiproxy"},
	"manualcmd":    {"cli"},
	"nodecmd":      {"cli", "clustercmd"},
	"secretcmd":    {"cli", "clispec", "taskio"},
	"slurmcmd":     {"cli", "clispec", "execcmd", "taskio"},
	"snakemakecmd": {"cli", "clispec", "engine", "taskio"},
	"taskcmd":      {"cli", "clispec", "jobcmd", "taskio", "taskpipe"},
	"workspacecmd": {"cli", "clispec", "clustercmd", "execcmd", "imagecmd", "sshbridge", "taskio"},

	// Libraries, which know nothing of flags or terminals.
	"sshbridge": {},
	"taskpipe":  {},
	"uiproxy":   {},
}

// cliImportProblem is importProblem for an import of one package in cliPackages by another.
func cliImportProblem(from, to string) string {
	part, _, _ := strings.Cut(strings.TrimPrefix(from, cliPackages), "/")
	target, _, _ := strings.Cut(strings.TrimPrefix(to, cliPackages), "/")
	allowed, known := cliParts[part]
	switch {
	case !known:
		return "is not in the list of the command line's packages"
	case target == part || slices.Contains(allowed, target):
		return ""
	}
	return "commands share code through cli, clispec or taskio"
}

// sharedGroups are the packages in internal, from the bottom up. A package may import those of its own
// group and of the groups below. The SDK may import the first group, and only the last may import the SDK.
var sharedGroups = [][]string{
	{
		"atomicfile", "bucket", "bulkcopy", "digestcache", "frames", "lazyregexp", "poll", "private", "safetar", "sealed",
		"shell", "spool", "stall", "strictjson", "suggest", "textfile", "units", "unixsock",
	},
	{"gang"},
	{"slurm/stepd"},
	{
		"backup", "clienttest", "cromwell", "deploy", "download", "imagebuild", "jobfile", "sftpserver", "slurm/translate",
		"snakemake", "sshpool",
	},
}

// sharedGroupOf returns the index in sharedGroups of a directory in internal, or -1.
func sharedGroupOf(dir string) int {
	contains := func(name string) bool { return strings.HasPrefix(dir+"/", "internal/"+name+"/") }
	return slices.IndexFunc(sharedGroups, func(group []string) bool { return slices.ContainsFunc(group, contains) })
}

// sharedImportProblem is importProblem for an import within internal, or between it and client.
func sharedImportProblem(from, to string) string {
	own, other := sharedGroupOf(from), sharedGroupOf(to)
	switch {
	case strings.HasPrefix(from, "client") && other > 0:
		return "the SDK imports only the first group of internal"
	case to == "client" && own < len(sharedGroups)-1:
		return "only the last group of internal may import the SDK"
	case own >= 0 && other > own:
		return "imports a higher group of internal"
	}
	return ""
}

func TestEverySharedPackageHasAGroup(t *testing.T) {
	eachGoFile(t, func(file string, _ []byte) {
		if strings.HasPrefix(file, "internal/") && sharedGroupOf(path.Dir(file)) < 0 {
			t.Errorf("%s is in none of sharedGroups: see docs/architecture.md#shared-packages", file)
		}
	})
}

// testHelpers may be imported by any test.
var testHelpers = []string{"chaos/docs", "chaos/suite", "internal/clienttest", "internal/poll", "node/nodetest", cliPackages + "runner"}

// importProblem says why a file of folder from may not import folder to, or
// nothing. Both are relative to the module.
func importProblem(from, to string) string {
	if extra[from+" "+to] != "" {
		return ""
	}
	room, _, _ := strings.Cut(from, "/")
	target, _, _ := strings.Cut(to, "/")
	allowed, known := rooms[room]
	switch {
	case !known:
		return "is in no known room"
	case room == "node" && to == simulation:
		return "the simulation is nobody's part"
	case room == "node" && from != "node" && to == "node":
		return "node imports its sub-packages, not the other way"
	case room == "node" && strings.HasPrefix(to+"/", "node/internal/api/"):
		return apiImportProblem(from, to)
	case strings.HasPrefix(from, cliPackages) && strings.HasPrefix(to, cliPackages):
		return cliImportProblem(from, to)
	case room == "internal" && (target == "internal" || target == "client"), room == "client" && target == "internal":
		return sharedImportProblem(from, to)
	case room == target:
		return ""
	}
	for _, a := range allowed {
		if to == a || strings.HasPrefix(to, a+"/") {
			if a == "node" && to != "node" {
				return "sub-folders of node are for node alone"
			}
			return ""
		}
	}
	return "breaks the rule of who may import whom"
}

// simulation wires the rooms of node as node does, but in memory, on a clock
// and with parts of its own. It cannot be node's own test, because those who
// build it for another platform could not build node.
const simulation = "node/internal/tests/sim"

func TestImportRules(t *testing.T) {
	seen := 0
	eachGoFile(t, func(file string, src []byte) {
		from := path.Dir(file)
		if from == "." {
			return
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, src, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		for _, imp := range f.Imports {
			p, _ := strconv.Unquote(imp.Path.Value)
			to, ok := strings.CutPrefix(p, module+"/")
			if !ok || slices.Contains(testHelpers, to) && strings.HasSuffix(file, "_test.go") {
				continue
			}
			seen++
			why := importProblem(from, to)
			if why == "" && !strings.HasSuffix(file, "_test.go") {
				why = layerProblem(from, to)
			}
			if why != "" {
				t.Errorf("%s imports %s: %s", file, to, why)
			}
		}
	})
	if seen == 0 {
		t.Fatal("no import of the project was read: the test looks in the wrong place")
	}
}

// The rule itself must be able to say no.
func TestImportProblem(t *testing.T) {
	for _, c := range []struct {
		from, to string
		ok       bool
	}{
		{"consensus", "fsm", true},
		{"consensus/storage", "fsm", true},
		{"fsm", "consensus", false},
		{"client", "fsm", false},
		{"transport/gossip", "transport", true},
		{"node", "node/internal/api", true},
		{"node/internal/api", "node/internal/framework/auth", true},
		{"node/internal/tests/sim", "node/internal/framework/worker/lease", true},
		{"node/internal/tests/sim", "node", false},
		{"node/internal/api", "node/internal/tests/sim", false},
		{"node/internal/framework/worker/dispatch", "node/internal/framework/worker", true},
		{"node/internal/api", "node", false},
		{"node/internal/api", "node/internal/api/internal/jobapi", true},
		{"node/internal/api/internal/jobapi", "node/internal/api/internal/core", true},
		{"node/internal/api/internal/jobapi", "node/internal/api/internal/storageapi", true},
		{"node/internal/api/internal/jobapi", "node/internal/api/internal/workspaceapi", false},
		{"node/internal/api/internal/jobapi", "node/internal/api", false},
		{"node/internal/api/internal/core", "node/internal/api/internal/taskapi", false},
		{"node/internal/api/internal/widgetapi", "node/internal/api/internal/core", false},
		{"node/internal/work/jobs", "node/internal/api", false},
		{"cmd/holdfast", "node", true},
		{"cmd/holdfast", "node/internal/api", false},
		{cliPackages + "jobcmd", cliPackages + "cli", true},
		{cliPackages + "jobcmd", cliPackages + "nodecmd", false},
		{cliPackages + "cli", cliPackages + "jobcmd", false},
		{cliPackages + "widgetcmd", cliPackages + "cli", false},
		{"chaos/cluster", "client", true},
		{"chaos", "node", false},
		{"chaos", "transport/faults", true},
		{"chaos", "transport", false},
		{"internal/slurm/stepd", "internal/gang/remote", true},
		{"internal/gang", "internal/slurm/stepd", false},
		{"internal/gang/remote", "internal/slurm/translate", false},
		{"internal/jobfile", "client", true},
		{"internal/units", "client", false},
		{"internal/jobfile", "fsm", false},
		{"client", "internal/units", true},
		{"client/blob", "internal/gang", false},
		{"sandbox", "internal/gang", false},
		{"attic", "fsm", false},
	} {
		if got := importProblem(c.from, c.to); (got == "") != c.ok {
			t.Errorf("%s -> %s: %q, want allowed = %v", c.from, c.to, got, c.ok)
		}
	}
}

// Routes, commands, spec fields and features are listed, and not switched on by an import.
func TestNothingRegistersInInit(t *testing.T) {
	eachGoFile(t, func(file string, src []byte) {
		listed := strings.HasPrefix(file, "cmd/") || sharedGroupOf(path.Dir(file)) == len(sharedGroups)-1 || strings.HasPrefix(file, nodePackages)
		if listed && !strings.HasSuffix(file, "_test.go") && bytes.Contains(src, []byte("\nfunc init()")) {
			t.Errorf("%s has an init function: add routes in its package's Register, commands in main.go, spec fields in taskspec/fields.go, and the rest in node/features.go", file)
		}
	})
}

func TestFileSizes(t *testing.T) {
	eachGoFile(t, func(file string, src []byte) {
		n := bytes.Count(src, []byte("\n"))
		if n > 600 {
			t.Errorf("%s has %d lines, at most 600: give its parts files of their own", file, n)
		}
	})
}

func TestTopLevelFolders(t *testing.T) {
	entries, err := os.ReadDir(".")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		name := e.Name()
		if !e.IsDir() || strings.HasPrefix(name, ".") || name == "bin" || name == "dist" || name == "docs" {
			continue
		}
		if _, ok := rooms[name]; !ok {
			t.Errorf("folder %s is no room of the house", name)
		}
	}
}

// What "make help" offers must be there: most of it runs when somebody needs it,
// and not in CI.
func TestMakefile(t *testing.T) {
	b, err := os.ReadFile("Makefile")
	if err != nil {
		t.Fatal(err)
	}
	scripts := regexp.MustCompile(`\.ci/[a-z0-9-]+`).FindAllString(string(b), -1)
	if len(scripts) == 0 {
		t.Fatal("no script is named: the test reads the wrong thing")
	}
	for _, s := range scripts {
		if info, err := os.Stat(s); err != nil || info.Mode()&0o111 == 0 {
			t.Errorf("the Makefile runs %s, and it cannot be run: %v", s, err)
		}
	}
}

func eachGoFile(t *testing.T, visit func(file string, src []byte)) {
	t.Helper()
	err := filepath.WalkDir(".", func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if name := d.Name(); name == "testdata" || name == "node_modules" || name == "bin" || p != "." && strings.HasPrefix(name, ".") {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(p, ".go") {
			return nil
		}
		src, err := os.ReadFile(p)
		if err != nil {
			return err
		}
		visit(filepath.ToSlash(p), src)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
