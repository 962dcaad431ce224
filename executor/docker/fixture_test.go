package docker_test

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"warden"
	"warden/executor"
	"warden/executor/docker"
	"warden/test/leaktest"
	"warden/test/testcluster"
	"warden/test/testengine"
)

const self = "/proc/self/exe"

// daemonVerb is the argument that makes the test binary act as a daemon that starts one task and
// waits to be killed.
const daemonVerb = "test-daemon"

func TestMain(m *testing.M) {
	docker.Main(os.Args)
	if len(os.Args) > 1 && os.Args[1] == daemonVerb {
		daemon(os.Args[2:])
	}
	if len(os.Args) > 1 && os.Args[1] == holderVerb {
		holder()
	}
	// The leak check ignores sweepLater. An executor has no Close, so its cleanup after a restart
	// can outlast the test.
	os.Exit(leaktest.Run(clean{m}, "warden/executor/docker.(*Executor).sweepLater.func1"))
}

// clean wraps a testing.M to close the shared labs after the tests have run.
type clean struct{ m *testing.M }

func (c clean) Run() int {
	code := c.m.Run()
	machine.remove()
	current.remove()
	if stopCurrent != nil {
		if err := errors.Join(current.leftovers(), stopCurrent()); err != nil {
			fmt.Fprintln(os.Stderr, "stopping the engine:", err)
			return 1
		}
	}
	return code
}

// leftovers returns an error if the engine still has a container or a volume. tools/testreport
// makes this check for the machine's engine.
func (l *lab) leftovers() error {
	containers, err := l.cli.ContainerList(context.Background(), client.ContainerListOptions{All: true})
	volumes, volumesErr := l.cli.VolumeList(context.Background(), client.VolumeListOptions{})
	if len(containers.Items)+len(volumes.Items) > 0 {
		return fmt.Errorf("the tests left the containers %v and the volumes %v", containers.Items, volumes.Items)
	}
	return errors.Join(err, volumesErr)
}

// lab is a connection to one engine, with the images that tests have created on that engine.
type lab struct {
	host   string
	cli    *client.Client
	runDir string // "/run", or the folder that the engine uses instead
	// base is an image that sets no user. It contains the programs that the tests need, copied from
	// this machine.
	base string

	mu     sync.Mutex // guards the fields below
	images []string
	killed []string // IDs of the tasks whose daemon a test kills
}

var (
	sharedMu    sync.Mutex // held while one of these labs is opened
	machine     = lab{runDir: "/run"}
	current     lab
	stopCurrent func() error // nil until a test has started the engine
)

// engineLab returns the lab that tests share. Its engine is the current one, except in
// TestOldestEngine.
func engineLab(t testing.TB) *lab {
	t.Helper()
	if wantsOldest(t) {
		l := machineLab(t)
		if err := testengine.Oldest(t).Check(l.host); err != nil {
			t.Fatal(err)
		}
		return l
	}
	sharedMu.Lock()
	defer sharedMu.Unlock()
	if stopCurrent == nil {
		engine := testengine.StartShared(t)
		stopCurrent, current.runDir = engine.Stop, engine.RunDir
		current.open(t, engine.Host)
	}
	return &current
}

// machineLab returns the lab of the machine's own engine.
func machineLab(t testing.TB) *lab {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("the docker executor needs root")
	}
	testcluster.Long(t)
	if !engineAnswers() {
		t.Skipf("needs a Docker Engine at %s: `make test-engine` starts one", docker.DefaultHost)
	}
	sharedMu.Lock()
	defer sharedMu.Unlock()
	if machine.base == "" {
		machine.open(t, docker.DefaultHost)
	}
	return &machine
}

// engineAnswers reports whether the machine has an engine. Without an engine, the connection is
// refused at once. The long timeout only prevents a busy engine from being mistaken for a missing
// one.
var engineAnswers = sync.OnceValue(func() bool { return docker.Answers(context.Background(), docker.DefaultHost, limit) })

// open connects to the engine and makes the base image.
func (l *lab) open(t testing.TB, host string) {
	t.Helper()
	cli, err := client.New(client.WithHost(host))
	if err != nil {
		t.Fatal(err)
	}
	l.host, l.cli = host, cli
	root, err := rootFiles()
	if err != nil {
		t.Fatal(err)
	}
	l.base = l.load(t, bytes.NewReader(root), "ENV PATH=/usr/bin", "WORKDIR /tmp")
}

// load makes an image of a tar archive and of Dockerfile instructions that change no files. This
// costs a fraction of a build, which unpacks the archive twice and creates a container for each
// instruction.
func (l *lab) load(t testing.TB, root io.Reader, instructions ...string) string {
	t.Helper()
	name := imageName()
	r, err := l.cli.ImageImport(t.Context(), client.ImageImportSource{Source: root, SourceName: "-"}, name, client.ImageImportOptions{Changes: instructions})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if said, err := io.ReadAll(r); err != nil || !bytes.Contains(said, []byte(`"status":"sha256:`)) {
		t.Fatalf("importing an image: %v\n%s", err, said)
	}
	return l.keep(name)
}

func imageName() string { return "warden-test-" + warden.NewID() + ":latest" }

// keep records an image so that remove deletes it later, and returns the image's name.
func (l *lab) keep(name string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.images = append(l.images, name)
	return name
}

// image builds an image from the lines of a Dockerfile. It builds on the base image unless the
// first line is a FROM instruction.
func (l *lab) image(t testing.TB, lines ...string) string {
	t.Helper()
	text := strings.Join(lines, "\n")
	if !strings.HasPrefix(text, "FROM ") {
		text = "FROM " + l.base + "\n" + text
	}
	return l.build(t, text+"\n", nil)
}

func (l *lab) build(t testing.TB, dockerfile string, root []byte) string {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	add := func(name string, data []byte) {
		if err := errors.Join(w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(data))}), second(w.Write(data))); err != nil {
			t.Fatal(err)
		}
	}
	add("Dockerfile", []byte(dockerfile))
	if root != nil {
		add("root.tar", root)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	name := imageName()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	r, err := l.cli.ImageBuild(ctx, &b, client.ImageBuildOptions{Tags: []string{name}, Remove: true, ForceRemove: true, NoCache: true})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	said, err := io.ReadAll(r.Body)
	if err != nil || !strings.Contains(string(said), "Successfully tagged") {
		t.Fatalf("building an image: %v\n%s", err, said)
	}
	return l.keep(name)
}

func second[T any](_ T, err error) error { return err }

// remove removes the images, the newest first.
//
// The engine may create a container for a killed daemon after the test has ended. The executor
// would find that container in a later sweep, but its state directory is gone by then. remove
// therefore removes such containers first.
func (l *lab) remove() {
	for _, id := range l.killed {
		_, _ = l.cli.ContainerRemove(context.Background(), "warden-"+id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
	}
	for _, name := range slices.Backward(l.images) {
		if _, err := l.cli.ImageRemove(context.Background(), name, client.ImageRemoveOptions{Force: true, PruneChildren: true}); err != nil {
			fmt.Fprintln(os.Stderr, "left an image behind:", err)
		}
	}
}

// programs lists the commands that the tests' scripts use.
var programs = []string{"sh", "cat", "chmod", "cp", "cut", "date", "dd", "env", "find", "grep", "head", "hostname", "id", "kill", "ls", "mkdir", "mknod",
	"mount", "perl", "printf", "rm", "seq", "setsid", "sleep", "stat", "tail", "touch", "tr", "true", "umount", "unshare", "wc"}

// rootFiles returns a tar archive of a small root file system, built from this machine's files.
var rootFiles = sync.OnceValues(func() ([]byte, error) {
	files := map[string]string{} // maps a path in the image to a path on this machine
	for _, name := range programs {
		path, err := exec.LookPath(name)
		if err != nil {
			return nil, err
		}
		if path, err = filepath.EvalSymlinks(path); err != nil {
			return nil, err
		}
		files["usr/bin/"+name] = path
		out, err := exec.Command("ldd", path).Output()
		if err != nil {
			return nil, fmt.Errorf("ldd %s: %w", path, err)
		}
		for word := range strings.FieldsSeq(string(out)) {
			if !strings.HasPrefix(word, "/") {
				continue
			}
			inside := strings.TrimPrefix(word, "/")
			if !strings.HasPrefix(inside, "usr/") {
				inside = "usr/" + inside
			}
			files[inside] = word
		}
	}
	modules, err := filepath.Glob("/usr/lib/*/perl-base")
	if err != nil {
		return nil, err
	}
	for _, dir := range modules {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.Name() == "unicore" {
				// no script needs these Unicode tables, which are most of the files
				return fs.SkipDir
			}
			if err == nil && d.Type().IsRegular() {
				files[strings.TrimPrefix(path, "/")] = path
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	dirs := map[string]bool{}
	var mkdir func(name string, mode int64) error
	mkdir = func(name string, mode int64) error {
		if name == "." || dirs[name] {
			return nil
		}
		dirs[name] = true
		return errors.Join(mkdir(filepath.Dir(name), 0o755), w.WriteHeader(&tar.Header{Name: name + "/", Typeflag: tar.TypeDir, Mode: mode}))
	}
	add := func(name string, mode int64, data []byte) error {
		return errors.Join(mkdir(filepath.Dir(name), 0o755), w.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: int64(len(data))}), second(w.Write(data)))
	}
	for _, link := range []string{"bin", "lib", "lib64"} {
		err = errors.Join(err, mkdir("usr/"+link, 0o755), w.WriteHeader(&tar.Header{Name: link, Typeflag: tar.TypeSymlink, Linkname: "usr/" + link}))
	}
	err = errors.Join(err, mkdir("var", 0o755), w.WriteHeader(&tar.Header{Name: "var/run", Typeflag: tar.TypeSymlink, Linkname: "/run"}))
	err = errors.Join(err, mkdir("tmp", 0o1777), mkdir("data", 0o755), mkdir("root", 0o700),
		add("etc/passwd", 0o644, []byte("root:x:0:0::/root:/bin/sh\napp:x:1234:1235::/data:/bin/sh\ntoor:x:0:0::/root:/bin/sh\n")),
		add("etc/group", 0o644, []byte("root:x:0:\napp:x:1235:\n")), add("etc/shadow", 0o640, []byte("root:*:1::::::\n")))
	for name, path := range files {
		data, readErr := os.ReadFile(path)
		err = errors.Join(err, readErr, add(name, 0o755, data))
	}
	return b.Bytes(), errors.Join(err, w.Close())
})

// opened is an executor together with the arguments that it was created with.
type opened struct {
	*docker.Executor
	lab *lab
	dir string
}

func (l *lab) executor(t testing.TB, dir string) opened {
	t.Helper()
	e, err := docker.New(dir, self, l.host, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatalf("New() = %v", err)
	}
	return opened{e, l, dir}
}

// tasksDir returns a new state directory that already contains the gate binary. An executor would
// otherwise copy and sync this large file, and each copy would fill the page cache again.
func tasksDir(t testing.TB) string {
	t.Helper()
	dir := emptyTasksDir(t)
	gate, err := gateCopy()
	if err == nil {
		err = errors.Join(os.Mkdir(dir, 0o700), os.Link(gate, filepath.Join(dir, "gate")))
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// emptyTasksDir returns the path of a state directory that does not exist yet.
func emptyTasksDir(t testing.TB) string { return filepath.Join(t.TempDir(), "tasks") }

// gateCopy copies the test binary to a temporary file, once, and returns the file's path.
var gateCopy = sync.OnceValues(func() (string, error) {
	from, err := os.Open(self)
	if err != nil {
		return "", err
	}
	defer from.Close()
	to, err := os.CreateTemp("", "warden-gate-")
	if err != nil {
		return "", err
	}
	leaktest.AtEnd(func() { os.Remove(to.Name()) })
	return to.Name(), errors.Join(second(io.Copy(to, from)), to.Close())
})

// containers returns the IDs of the containers of a task.
func (l *lab) containers(t testing.TB, taskID string) (ids []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	r, err := l.cli.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("label", "warden.task="+taskID)})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range r.Items {
		ids = append(ids, c.ID)
	}
	return ids
}

// inspect returns the details of a task's container. The task must have exactly one container.
func (l *lab) inspect(t testing.TB, taskID string) container.InspectResponse {
	t.Helper()
	ids := l.containers(t, taskID)
	if len(ids) != 1 {
		t.Fatalf("task %s has containers %q, want one", taskID, ids)
	}
	r, err := l.cli.ContainerInspect(t.Context(), ids[0], client.ContainerInspectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return r.Container
}

// residue lists the containers and files that remain of a task.
func (l *lab) residue(t testing.TB, dir, taskID string) (left []string) {
	t.Helper()
	for _, id := range l.containers(t, taskID) {
		left = append(left, "container "+id)
	}
	found, err := filepath.Glob(filepath.Join(dir, "*"+taskID+"*"))
	if err != nil {
		t.Fatal(err)
	}
	return append(left, found...)
}

// awaitSwept waits until nothing remains of a task that Adopt did not return. If the engine is
// slow, the executor removes the leftovers after Adopt has returned.
func (l *lab) awaitSwept(t testing.TB, dir, taskID string) {
	t.Helper()
	await(t, limit, func() error {
		if left := l.residue(t, dir, taskID); len(left) > 0 {
			return fmt.Errorf("Adopt() left %q", left)
		}
		return nil
	})
}

// start starts a task that is removed at the end of the test.
func start(t testing.TB, e opened, spec executor.Spec) executor.Task {
	t.Helper()
	if spec.TaskID == "" {
		spec.TaskID = warden.NewID()
	}
	if spec.Image == "" {
		spec.Image = e.lab.base
	}
	task, err := e.Start(t.Context(), spec)
	if err != nil {
		t.Fatalf("Start(%q) = %v (hint: %s)", spec.Command, err, warden.HintOf(err))
	}
	cleanUp(t, e, task)
	return task
}

func cleanUp(t testing.TB, e opened, task executor.Task) {
	t.Helper()
	t.Cleanup(func() { // t.Context is already canceled during cleanup
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		// Remove is retried because, in a test that simulates a restart, the old executor may still
		// write the task's exit status while Remove deletes the directory.
		await(t, limit, func() error { return task.Remove(ctx) })
		if left := e.lab.residue(t, e.dir, task.ID()); len(left) > 0 {
			t.Errorf("Remove() left %q", left)
		}
	})
}

func script(text string) []string { return []string{"/bin/sh", "-c", text} }

func wait(t testing.TB, task executor.Task) executor.Exit {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	exit, err := task.Wait(ctx)
	if err != nil {
		t.Fatalf("Wait() = %v", err)
	}
	return exit
}

func logs(t testing.TB, task executor.Task) string {
	t.Helper()
	var all strings.Builder
	err := task.Logs(t.Context(), executor.LogOptions{Tail: -1}, func(l executor.Line) error { fmt.Fprintln(&all, string(l.Data)); return nil })
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

// firstLine waits for the task's first line of output.
func firstLine(t testing.TB, task executor.Task) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	var first string
	_ = task.Logs(ctx, executor.LogOptions{Follow: true, Tail: -1}, func(l executor.Line) error { first = string(l.Data); return io.EOF })
	return first
}

// await is testcluster.Await with short pauses, since no question here starts a program.
func await(t testing.TB, limit time.Duration, ask func() error) {
	t.Helper()
	if err := testcluster.Poll(limit, 100*time.Millisecond, ask); err != nil {
		t.Fatalf("waited %s: %v", limit, err)
	}
}
