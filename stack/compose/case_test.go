package compose

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
)

// A case is a txtar archive. Its files 1.yml, 2.yml and so on are the stack files, and its file
// environ has the variables.
type testCase struct {
	*txtar.Archive
	path string
	opt  Options
}

var stackFile = regexp.MustCompile(`(^|/)\d\.yml$`)

// eachCase runs f for each case of a folder, with the case's files in the working directory.
func eachCase(t *testing.T, folder string, f func(*testing.T, testCase)) {
	dir, err := filepath.Abs(filepath.Join("testdata", folder))
	must(t, err)
	paths, _ := filepath.Glob(filepath.Join(dir, "*.txt"))
	if len(paths) == 0 {
		t.Fatalf("%s has no cases", dir)
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".txt"), func(t *testing.T) {
			archive, err := txtar.ParseFile(path)
			must(t, err)
			f(t, testCase{archive, path, unpack(t, archive)})
		})
	}
}

func unpack(t *testing.T, archive *txtar.Archive) Options {
	t.Chdir(t.TempDir())
	opt := Options{Name: "shop"}
	for _, file := range archive.Files {
		write(t, file.Name, string(file.Data))
		if file.Name == "environ" {
			opt.Environ = strings.Split(strings.TrimSpace(string(file.Data)), "\n")
		} else if stackFile.MatchString(file.Name) {
			opt.Files = append(opt.Files, file.Name)
		}
	}
	return opt
}

func write(t testing.TB, path, content string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(content), 0o600))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fromText returns the options that read content from standard input.
func fromText(content string) Options {
	return Options{Name: "shop", Files: []string{"-"}, Stdin: strings.NewReader(content)}
}

func mustLoad(t testing.TB, opt Options) *Stack {
	t.Helper()
	stack, problems := Load(t.Context(), opt)
	if stack == nil || slices.ContainsFunc(problems, func(p Problem) bool { return !p.Warning }) {
		t.Fatalf("Load(%q) has errors:\n%s", opt.Files, show(problems))
	}
	return stack
}

func show(problems []Problem) string {
	var out strings.Builder
	for _, p := range problems {
		level := map[bool]string{false: "error", true: "warning"}[p.Warning]
		fmt.Fprintf(&out, "%s:%d: %s: %s: %s\n    %s\n", p.File, p.Line, level, p.Key, p.Text, p.Hint)
	}
	return out.String()
}

// objects has the JSON of each object that a deploy creates, by kind and name.
type objects map[string]any

func objectsOf(t testing.TB, stack *Stack) objects {
	all := objects{}
	add := func(kind string, external bool, spec any) {
		data, err := json.Marshal(spec)
		must(t, err)
		if !external {
			must(t, all.add(kind, data))
		}
	}
	for _, s := range stack.Services {
		add("services", false, s.Spec)
	}
	for _, n := range stack.Networks {
		add("networks", n.External, n.Spec)
	}
	for _, s := range stack.Secrets {
		add("secrets", s.External, s.Spec)
	}
	for _, s := range stack.Configs {
		add("configs", s.External, s.Spec)
	}
	return all
}

func (all objects) add(kind string, data []byte) error {
	var object map[string]any
	err := json.Unmarshal(data, &object)
	all[fmt.Sprint(kind, "/", object["Name"])] = object
	return err
}

var omitted = regexp.MustCompile(`(SecretID|ConfigID) = |\.CheckDuplicate = |NoNewPrivileges = false|^\.networks/.* = (false|"")$|\.(Labels|Options|BindOptions|Data) = (map\[\]|"")$`)

// lines returns a line for each value. It leaves out null and the IDs of references, which only a
// cluster knows, and the empty fields that versions of the docker command spell differently.
func (all objects) lines() (lines []string) {
	var walk func(path string, v any)
	walk = func(path string, v any) {
		line := fmt.Sprintf("%s = %#v", path, v)
		switch v := v.(type) {
		case nil:
			return
		case []any:
			for i, item := range v {
				walk(fmt.Sprintf("%s[%d]", path, i), item)
			}
			return
		case map[string]any:
			for key, item := range v {
				walk(path+"."+key, item)
			}
			line = path + " = map[]"
		}
		if !omitted.MatchString(line) {
			lines = append(lines, line)
		}
	}
	walk("", map[string]any(all))
	slices.Sort(lines)
	return lines
}

// difference returns the lines that only one side has.
func difference(got, want objects) string {
	if reflect.DeepEqual(got, want) {
		return ""
	}
	var out strings.Builder
	only := func(label string, a, b []string) {
		for _, line := range a {
			if _, found := slices.BinarySearch(b, line); !found {
				fmt.Fprintln(&out, label, line)
			}
		}
	}
	a, b := got.lines(), want.lines()
	only("got ", a, b)
	only("want", b, a)
	return out.String()
}

// checkYAML checks that the stack's YAML loads to the same objects.
func checkYAML(t *testing.T, stack *Stack, environ []string) string {
	t.Helper()
	data, err := stack.YAML()
	must(t, err)
	opt := fromText(string(data))
	opt.Name, opt.Environ = stack.Name, environ
	if diff := difference(objectsOf(t, mustLoad(t, opt)), objectsOf(t, stack)); diff != "" {
		t.Errorf("Load(stack.YAML()) differs from the stack:\n%s\n%s", diff, data)
	}
	return string(data)
}
