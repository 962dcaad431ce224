package dockerclients

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// publicFile is a temporary copy of a public stack file, with the files that it names.
type publicFile struct {
	dir string
	// env has the values of FILE.vars.
	env []string
	// external lists the networks, secrets and configs that must exist, as "KIND NAME".
	external []string
	// socketUsers lists the images that mount the engine's socket or its folder.
	socketUsers []string
}

// variable matches the ways in which the public files use a variable.
var variable = regexp.MustCompile(`\$\{(\w+)(?::?-([^}]*)|:?\?[^}]*)?\}`)

// copyPublicFile copies the stack file at path to DIR/stack.yml, with two changes. Absolute paths
// of files that the client reads become relative, so that the test writes only below DIR. A file
// without a version gets one, because the docker command 20.10 refuses such a file.
func copyPublicFile(t *testing.T, path, dir string) *publicFile {
	t.Helper()
	f := &publicFile{dir: dir}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text = regexp.MustCompile(`(?m)^(\s*(?:env_)?file: *)([/$])`).ReplaceAll(text, []byte("$1./$2"))
	if !regexp.MustCompile(`(?m)^version:`).Match(text) {
		text = append(text, "\nversion: \"3.9\"\n"...)
	}
	write := func(name string, content []byte) {
		if !filepath.IsLocal(name) {
			t.Fatalf("%s names the file %s, which is outside its folder", path, name)
		}
		name = filepath.Join(dir, name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write("stack.yml", text)

	vars, _ := os.ReadFile(path + ".vars") // Most files need none.
	values := map[string]string{}
	for line := range strings.Lines(string(vars)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			values[name], f.env = value, append(f.env, name+"="+value)
		}
	}
	expand := func(value any) string {
		s, _ := value.(string)
		return variable.ReplaceAllStringFunc(s, func(use string) string {
			m := variable.FindStringSubmatch(use)
			return cmp.Or(values[m[1]], m[2])
		})
	}

	type section = map[string]map[string]any
	var stack struct{ Services, Networks, Secrets, Configs section }
	if err := yaml.Unmarshal(text, &stack); err != nil {
		t.Fatal(err)
	}
	for _, service := range stack.Services {
		names, _ := service["env_file"].([]any)
		for _, name := range append(names, service["env_file"]) {
			if _, ok := name.(string); ok {
				write(expand(name), []byte("FROM_FILE=1\n"))
			}
		}
		volumes, _ := service["volumes"].([]any)
		for _, volume := range volumes {
			if long, ok := volume.(map[string]any); ok {
				volume = long["source"]
			}
			if source, _, _ := strings.Cut(expand(volume), ":"); source == "/var/run/docker.sock" || source == "/var/run" {
				repository, _, _ := strings.Cut(expand(service["image"]), ":")
				f.socketUsers = append(f.socketUsers, repository)
			}
		}
	}
	for kind, objects := range map[string]section{"network": stack.Networks, "secret": stack.Secrets, "config": stack.Configs} {
		for _, key := range slices.Sorted(maps.Keys(objects)) {
			object := objects[key]
			if object["file"] != nil {
				write(expand(object["file"]), []byte("content\n"))
			}
			old, isOld := object["external"].(map[string]any)
			if name := cmp.Or(expand(old["name"]), expand(object["name"]), key); (isOld || object["external"] == true) && name != "host" && name != "bridge" {
				f.external = append(f.external, kind+" "+name)
			}
		}
	}
	return f
}
