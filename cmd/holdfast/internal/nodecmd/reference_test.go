//go:build linux

package nodecmd

import (
	"cmp"
	"flag"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"holdfast/chaos/docs"
	"holdfast/node"
)

var updateReference = flag.Bool("update", false, "write the reference of the node's configuration")

type configKey struct {
	name  string
	tag   reflect.StructTag
	value reflect.Value
}

// configKeys lists the leaves of a configuration, with names such as log.level.
func configKeys(prefix string, section reflect.Value) (keys []configKey) {
	for i := range section.NumField() {
		tag, value := section.Type().Field(i).Tag, section.Field(i)
		name, _, _ := strings.Cut(tag.Get("yaml"), ",")
		switch {
		case name == "" || name == "-":
		case value.Kind() == reflect.Struct:
			keys = append(keys, configKeys(prefix+name+".", value)...)
		default:
			keys = append(keys, configKey{prefix + name, tag, value})
		}
	}
	return keys
}

// configVariables sets each variable that a node reads, to find the key that it changes.
func configVariables() map[string]string {
	byKey := map[string]string{}
	try := func(variable string) (string, bool) {
		for _, sample := range []string{"1", "1s", "k=v"} {
			var cfg node.Config
			_ = cfg.FromEnv(func(name string) (string, bool) { return sample, name == variable }) // one sample suits its type
			for _, key := range configKeys("", reflect.ValueOf(cfg)) {
				if !key.value.IsZero() {
					byKey[key.name] = "`" + variable + "`"
				}
			}
		}
		return "", false
	}
	_ = new(node.Config).FromEnv(try) // no variable is set
	return byKey
}

func (k configKey) shownDefault() string {
	if text := k.tag.Get("default"); text != "" {
		return text
	}
	if d, ok := k.value.Interface().(node.Duration); ok {
		return "`" + time.Duration(d).String() + "`"
	}
	if k.value.IsZero() && !k.value.CanInt() && k.value.Kind() != reflect.Bool {
		return "none"
	}
	return fmt.Sprintf("`%v`", k.value)
}

func TestReferences(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(Flags).Add(flags)
	variables := configVariables()
	page := "[Configuration](../operate/configuration.md) explains where a node reads these. In the file, a key such as `log.level` is `level` below `log`.\n" +
		"[`holdfast reload`](../operate/maintenance.md#change-a-setting) applies the keys that are marked.\n\n" +
		"| key | variable | flag | default | reloads | description |\n|---|---|---|---|---|---|\n"
	for _, key := range configKeys("", reflect.ValueOf(node.Defaults())) {
		if key.tag.Get("doc") == "" {
			t.Errorf("the key %s needs a doc tag", key.name)
		}
		name, shownFlag := strings.NewReplacer(".", "-", "_", "-").Replace(key.name), ""
		if f := cmp.Or(flags.Lookup(name), flags.Lookup(strings.TrimSuffix(name, "s"))); f != nil {
			shownFlag = "`--" + f.Name + "`"
		}
		page += docs.Row("`"+key.name+"`", variables[key.name], shownFlag, key.shownDefault(), key.tag.Get("reload"), key.tag.Get("doc"))
	}
	if err := docs.CheckReference("../../../../docs/reference/node-configuration.md", "Node configuration reference", page, *updateReference); err != nil {
		t.Error(err)
	}
}
