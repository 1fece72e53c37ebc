package featuretest

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/docs"
	"holdfast/chaos/suite"
	"holdfast/internal/jobfile"
	"holdfast/node/nodetest"
)

var updateReferences = flag.Bool("update", false, "write docs/reference/*.md")

type referenceSchema struct {
	Ref                 string `json:"$ref"`
	Description         string
	Type                any
	Enum                []string
	MaxLength, MaxItems int
	Maximum             float64
	Required            []string
	Items               *referenceSchema
	Properties          map[string]referenceSchema
}

type referenceAPI struct {
	Tags  []struct{ Name, Description string }
	Paths map[string]map[string]struct {
		Tags                 []string
		ID                   string `json:"operationId"`
		Role                 string `json:"x-least-role"`
		Summary, Description string
		Parameters           []struct{ Name, In, Description string }
	}
	Components struct{ Schemas map[string]referenceSchema }

	descriptionsOptional bool
}

func (api referenceAPI) routes(t *testing.T) string {
	rows := map[string]string{}
	for _, path := range slices.Sorted(maps.Keys(api.Paths)) {
		for _, method := range slices.Sorted(maps.Keys(api.Paths[path])) {
			op := api.Paths[path][method]
			if op.Summary == "" || op.Description == "" {
				t.Errorf("operation %s needs a summary and a description", op.ID)
			}
			for _, p := range op.Parameters {
				if p.In != "path" && p.Description == "" {
					t.Errorf("parameter %s of operation %s needs a description", p.Name, op.ID)
				}
			}
			rows[op.Tags[0]] += docs.Row("`"+strings.ToUpper(method)+"`", "`"+path+"`", op.Role, "`"+op.ID+"`", op.Summary+". "+op.Description)
		}
	}
	page := "`GET /openapi.json` has the parameters and bodies; [HTTP API](api.md) explains what all routes share. The least role `none`\n" +
		"needs no credential, and `any` is every authenticated caller. Some roles may act only on what they own.\n" +
		"[Roles and scopes](../operate/tokens.md#roles) name a route by its action.\n"
	for _, tag := range api.Tags {
		page += fmt.Sprintf("\n## %s\n\n%s\n\n| method | path | least role | action | description |\n|---|---|---|---|---|\n%s", tag.Name, tag.Description, rows[tag.Name])
		delete(rows, tag.Name)
	}
	for tag := range rows {
		t.Errorf("the tag %q is not defined in node/internal/api/internal/core/tags.go", tag)
	}
	return page
}

func (api referenceAPI) resolve(s referenceSchema) referenceSchema {
	if s.Items != nil {
		s = *s.Items
	}
	if s.Ref != "" {
		return api.Components.Schemas[s.Ref[strings.LastIndex(s.Ref, "/")+1:]]
	}
	return s
}

func (api referenceAPI) fields(t *testing.T, prefix string, object referenceSchema) (rows string) {
	for _, name := range slices.Sorted(maps.Keys(object.Properties)) {
		field := object.Properties[name]
		kind := field.Type
		if kinds, ok := kind.([]any); ok { // the second is null
			kind = kinds[0]
		}
		var limits []string
		if slices.Contains(object.Required, name) {
			limits = append(limits, "required")
		}
		if field.Enum != nil {
			limits = append(limits, strings.Join(field.Enum, ", "))
		}
		if most := cmp.Or(field.MaxLength, field.MaxItems, int(field.Maximum)); most > 0 {
			limits = append(limits, fmt.Sprint("at most ", most, map[any]string{"string": " bytes", "array": " items"}[kind]))
		}
		if field.Description == "" && !api.descriptionsOptional {
			t.Errorf("the field %s%s needs a doc tag", prefix, name)
		}
		rows += docs.Row("`"+prefix+name+"`", fmt.Sprint(cmp.Or(kind, any("object"))), strings.Join(limits, "; "), field.Description)
		rows += api.fields(t, prefix+name+".", api.resolve(field))
	}
	return rows
}

func referenceSettings(t *testing.T, n *nodetest.Node) string {
	page, group := "[Cluster settings](../operate/configuration.md#cluster-settings) explains how to change them.\n", ""
	for _, s := range accessMust(n.Admin.Settings(t.Context()))(t).Settings {
		if prefix, _, _ := strings.Cut(s.Name, "."); prefix != group {
			page, group = page+"\n## "+prefix+"\n\n| setting | default | description |\n|---|---|---|\n", prefix
		}
		page += docs.Row("`"+s.Name+"`", "`"+string(s.Default)+"`", s.Description)
	}
	return page
}

const referenceFieldsHeader = "| field | type | limits | description |\n|---|---|---|---|\n"

// jobFiles describes what a job file has beyond task specs. The API knows its fields, except those that name local files.
func (api referenceAPI) jobFiles(t *testing.T) string {
	schemas := api.Components.Schemas
	job := referenceSchema{Required: schemas["JobSpec"].Required, Properties: map[string]referenceSchema{}}
	for field := range reflect.TypeFor[jobfile.JobFile]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		schema := schemas["JobSpec"].Properties[name]
		if name == "steps" {
			schema.Items, schema.Description = nil, "The steps, each with a unique name"
		}
		job.Properties[name] = schema
	}
	step := referenceSchema{Properties: maps.Clone(schemas["StepSpec"].Properties)}
	for name := range schemas["TaskSpec"].Properties {
		delete(step.Properties, name)
	}
	delete(step.Properties, "found") // the API's form of each_from
	kinds := map[reflect.Kind]string{reflect.String: "string", reflect.Slice: "array", reflect.Int: "integer", reflect.Bool: "boolean"}
	for field := range reflect.TypeFor[jobfile.FileStep]().Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
			step.Properties[name] = referenceSchema{Type: kinds[field.Type.Kind()], Description: field.Tag.Get("doc")}
		}
	}
	return "`holdfast job submit` reads a job in [YAML or JSON](file-formats.md). Local paths are relative to the file.\n" +
		"[Developing a pipeline](../run/pipelines.md) has an example.\n\n## The job\n\n" + referenceFieldsHeader + api.fields(t, "", job) +
		"\n## A step\n\nA step has the [fields of a task](spec.md), and these:\n\n" + referenceFieldsHeader + api.fields(t, "", step) +
		"\n## A role in partners\n\n" + referenceFieldsHeader + api.fields(t, "", schemas["Partner"])
}

func (api referenceAPI) tools(t *testing.T, n *nodetest.Node) string {
	api.descriptionsOptional = true // each costs the agent tokens, so obvious arguments have none
	page := "These are the descriptions that an agent gets. It is offered only the tools that its role allows; see [MCP](../agents/mcp.md).\n"
	for tool, err := range mcpConnect(t, n, n.Token(t, "admin"), "").Tools(t.Context(), nil) {
		if err != nil {
			t.Fatal(err)
		}
		var arguments referenceSchema
		if err := json.Unmarshal(accessMust(json.Marshal(tool.InputSchema))(t), &arguments); err != nil {
			t.Fatal(err)
		}
		page += "\n## " + tool.Name + "\n\n" + docs.Text(tool.Description) + "\n"
		if len(arguments.Properties) > 0 {
			page += "\n" + referenceFieldsHeader + api.fields(t, "", arguments)
		}
	}
	return page
}

// The references are what a node says of itself. make docs writes them.
func TestReferences(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	n := nodetest.Start(t, 1)[0]
	var api referenceAPI
	if _, body := n.Do(t, "GET", "/openapi.json", "", ""); json.Unmarshal([]byte(body), &api) != nil {
		t.Fatalf("no OpenAPI document in %.200q", body)
	}
	spec := "[The sandbox of a task](../run/sandbox.md) explains the limits, and [file formats](file-formats.md) the units.\n\n" +
		referenceFieldsHeader + api.fields(t, "", api.Components.Schemas["TaskSpec"])
	for _, page := range []struct{ file, title, body string }{
		{"routes.md", "Route reference", api.routes(t)},
		{"settings.md", "Settings reference", referenceSettings(t, n)},
		{"spec.md", "Spec field reference", spec},
		{"job-files.md", "Job file reference", api.jobFiles(t)},
		{"mcp-tools.md", "MCP tool reference", api.tools(t, n)},
	} {
		if err := docs.CheckReference("../../../../docs/reference/"+page.file, page.title, page.body, *updateReferences); err != nil {
			t.Error(err)
		}
	}
}
