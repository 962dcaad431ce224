package compose

import (
	"encoding/json"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"warden/test/testcluster"
)

// recorder plays an empty Swarm in which all external objects exist, and keeps what is created.
type recorder struct {
	host, config string
	old          bool // the docker command is older than 28

	mu      sync.Mutex // guards created
	created objects
}

func newRecorder(t *testing.T) *recorder {
	testcluster.Need(t, "docker")
	version, err := exec.Command("docker", "--version").Output()
	must(t, err)
	dir := t.TempDir()
	listener, err := net.Listen("unix", filepath.Join(dir, "s"))
	must(t, err)
	r := &recorder{host: "unix://" + listener.Addr().String(), config: dir, old: string(version) < "Docker version 28"}
	server := &http.Server{Handler: r}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return r
}

var versionPrefix = regexp.MustCompile(`^(/v[\d.]+)?/`)

func (r *recorder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	w.Header().Set("Api-Version", "1.51")
	w.Header().Set("Content-Type", "application/json")
	kind, name, _ := strings.Cut(versionPrefix.ReplaceAllString(req.URL.Path, ""), "/")
	switch {
	case kind == "_ping":
	case kind == "info":
		io.WriteString(w, `{"Swarm": {"LocalNodeState": "active", "ControlAvailable": true}}`)
	case name == "create":
		body, _ := io.ReadAll(req.Body)
		r.mu.Lock()
		defer r.mu.Unlock()
		if err := r.created.add(kind, body); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
		io.WriteString(w, `{"ID": "id"}`)
	case name == "":
		var filters struct{ Name map[string]bool }
		json.Unmarshal([]byte(req.FormValue("filters")), &filters)
		list := []any{}
		for name := range filters.Name {
			list = append(list, map[string]any{"ID": "id", "Spec": map[string]string{"Name": name}})
		}
		json.NewEncoder(w).Encode(list)
	case kind == "networks":
		io.WriteString(w, `{"Scope": "swarm"}`)
	default:
		http.Error(w, `{"message": "not found"}`, http.StatusNotFound)
	}
}

// deploy returns what the docker command posts for the options.
func (r *recorder) deploy(t *testing.T, opt Options) objects {
	t.Helper()
	r.mu.Lock()
	r.created = objects{}
	r.mu.Unlock()
	cmd := exec.Command("docker", "stack", "deploy", "--resolve-image=never", "-c", strings.Join(opt.Files, ","), opt.Name)
	cmd.Stdin, cmd.Env = opt.Stdin, append([]string{"DOCKER_HOST=" + r.host, "DOCKER_CONFIG=" + r.config}, opt.Environ...)
	if out, err := cmd.CombinedOutput(); err != nil && r.old {
		t.Logf("this docker command is too old for the file: %s", out)
		return nil
	} else if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.created
}

// compare checks the stack against what the docker command posts.
func (r *recorder) compare(t *testing.T, stack *Stack, opt Options) {
	t.Helper()
	if want := r.deploy(t, opt); want != nil {
		if diff := difference(objectsOf(t, stack), want); diff != "" {
			t.Errorf("Load differs from docker stack deploy:\n%s", diff)
		}
	}
}

func TestSameObjectsAsDocker(t *testing.T) {
	r := newRecorder(t)
	eachCase(t, "docker", func(t *testing.T, c testCase) {
		c.opt.Name = "MyShop"
		stack := mustLoad(t, c.opt)
		checkYAML(t, stack, c.opt.Environ)
		if !r.old || !strings.Contains(string(c.Comment), "needs a new docker command") {
			r.compare(t, stack, c.opt)
		}
	})
}

// TestPublicFiles compares the stack files of other projects, where their folder exists.
func TestPublicFiles(t *testing.T) {
	root, err := filepath.Abs("../../../shared/stacks")
	must(t, err)
	if _, err := os.Stat(root); err != nil {
		t.Log("there are no public stack files:", err)
		return
	}
	r := newRecorder(t)
	// The files that they name are missing, so one file stands in for all.
	named := regexp.MustCompile(`(?m)^(\s+(?:file:|env_file ?:(?:\s+-)?) +)[^\s\[].*(\n\s+- .*env.*)*`)
	must(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if ext := filepath.Ext(path); err != nil || ext != ".yml" && ext != ".yaml" {
			return err
		}
		t.Run(path[len(root)+1:], func(t *testing.T) {
			data, err := os.ReadFile(path)
			must(t, err)
			t.Chdir(t.TempDir())
			write(t, "stand-in", "KEY=value\n")
			vars, _ := os.ReadFile(path + ".vars")
			options := func() Options {
				opt := fromText(named.ReplaceAllString(string(data), "${1}stand-in"))
				opt.Environ = append(strings.FieldsFunc(string(vars), func(r rune) bool { return r == '\n' }), "HOME=/home/me")
				return opt
			}
			stack := mustLoad(t, options())
			checkYAML(t, stack, options().Environ)
			r.compare(t, stack, options())
		})
		return nil
	}))
}
