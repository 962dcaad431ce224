package compose

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	composeloader "github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/schema"
	"github.com/compose-spec/compose-go/v2/types"
)

// viaComposeGo lets compose-go's loader merge and resolve the files, and converts its result.
func viaComposeGo(t *testing.T, opt Options) (objects, error) {
	quiet()
	dir, err := os.Getwd()
	must(t, err)
	details := types.ConfigDetails{WorkingDir: dir, ConfigFiles: types.ToConfigFiles(opt.Files), Environment: types.NewMapping(opt.Environ)}
	project, err := composeloader.LoadWithContext(t.Context(), details, func(o *composeloader.Options) { o.SetProjectName(opt.Name, true) })
	if err != nil {
		return nil, err
	}
	data, err := project.MarshalYAML()
	must(t, err)
	resolved := fromText(strings.ReplaceAll(string(data), "$", "$$"))
	resolved.Environ = opt.Environ
	return objectsOf(t, mustLoad(t, resolved)), nil
}

func TestSameMeaningAsComposeGo(t *testing.T) {
	eachCase(t, "spec", func(t *testing.T, c testCase) {
		stack := mustLoad(t, c.opt)
		if data := checkYAML(t, stack, c.opt.Environ); strings.Contains(data, "hunter2") {
			t.Errorf("YAML() has the value of a secret:\n%s", data)
		}
		want, err := viaComposeGo(t, c.opt)
		must(t, err)
		if diff := difference(objectsOf(t, stack), want); diff != "" {
			t.Errorf("Load differs from compose-go:\n%s", diff)
		}
	})
}

// TestComposeGoIsNotDocker holds the reason why Load does not call compose-go's loader. If it
// fails, the loader may have become usable for the docker command's files.
func TestComposeGoIsNotDocker(t *testing.T) {
	eachCase(t, "docker", func(t *testing.T, c testCase) {
		got, err := viaComposeGo(t, c.opt)
		diff := difference(got, objectsOf(t, mustLoad(t, c.opt)))
		if err != nil {
			diff = err.Error()
		}
		if t.Log(diff); diff == "" {
			t.Error("compose-go gives the docker command's result")
		}
	})
}

// TestEveryKeyIsClassed wants a decision for each key of the specification: it is converted, gets a
// warning, or is refused.
func TestEveryKeyIsClassed(t *testing.T) {
	type definition struct {
		Ref                           string `json:"$ref"`
		Properties, PatternProperties map[string]*definition
		Items                         *definition
		OneOf, AllOf, AnyOf           []*definition
		Defs                          map[string]*definition `json:"$defs"`
	}
	var root definition
	must(t, json.Unmarshal([]byte(schema.Schema), &root))
	count := 0
	var walk func(path string, d *definition, s *shape)
	walk = func(path string, d *definition, s *shape) {
		if d == nil || s.form == anyForm && s.verdict != nil || strings.HasSuffix(path, ".external") {
			return
		}
		walk(path, root.Defs[strings.TrimPrefix(d.Ref, "#/$defs/")], s)
		for _, alternative := range slices.Concat(d.OneOf, d.AllOf, d.AnyOf) {
			walk(path, alternative, s)
		}
		for key, property := range d.Properties {
			if count++; s.keys[key] == nil {
				t.Errorf("%s.%s has no entry in keys.go", path, key)
			} else {
				walk(path+"."+key, property, s.keys[key])
			}
		}
		for _, each := range append(slices.Collect(maps.Values(d.PatternProperties)), d.Items) {
			if s.each != nil {
				walk(path+".*", each, s.each)
			}
		}
	}
	if walk("", &root, fileShape()); count < 200 {
		t.Errorf("the walk found %d keys, want at least 200", count)
	}
}
