package image_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sys/unix"

	"warden"
	"warden/image"
	"warden/internal/sensitive"
	"warden/test/testcluster"
)

// child starts this program to do something else than tests.
//
// A test that calls child must not be parallel. Until its exec, a child has all open files of this
// process, and so keeps the locks of images that other tests have closed.
func child(t *testing.T, do string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Env = append(os.Environ(), "IMAGE_TEST_CHILD="+do)
	cmd.Stderr = os.Stderr
	return cmd
}

// childGet gets the image args[2] into the store args[1].
func childGet() {
	s, err := image.Open(os.Args[1])
	check(err)
	img, err := s.Get(context.Background(), os.Args[2], sensitive.Login{})
	check(err)
	fmt.Println(img.Digest)
}

// childHold keeps what it was given open until it is killed.
func childHold() {
	fmt.Println("ready")
	io.Copy(io.Discard, os.Stdin)
}

// leftover returns what is in the work folder of a store, once nobody removes anything there any
// more.
func leftover(t *testing.T, dir string) (left []string) {
	t.Helper()
	for range 2400 { // two minutes
		entries, err := os.ReadDir(filepath.Join(dir, "work"))
		if err != nil {
			t.Fatal(err)
		}
		if left = nil; len(entries) == 0 {
			return nil
		}
		for _, e := range entries {
			left = append(left, e.Name())
		}
		warden.Sleep(t.Context(), 50*time.Millisecond)
	}
	return left
}

// Whenever the daemon is killed, the next one finds whole layers and images or none, and clears the
// rest away.
func TestKilledAtAnyMoment(t *testing.T) {
	needRoot(t)
	var layers []v1.Layer
	want := map[string]map[string]string{}
	for i := range 4 {
		var files []string
		for j := range 300 {
			files = append(files, fmt.Sprintf("%d/%d", i, j))
		}
		packed := pack(t, filesOf(files)...)
		l := layer(t, packed)
		id, err := l.DiffID()
		if err != nil {
			t.Fatal(err)
		}
		layers = append(layers, l)
		want[id.Hex] = map[string]string{fmt.Sprint(i): "folder"}
		for _, f := range files {
			want[id.Hex][f] = f
		}
	}
	ref := save(t, build(t, v1.Config{}, layers...))[3]
	dir := filepath.Join(t.TempDir(), "images")
	started := time.Now()
	if out, err := child(t, "get", dir, ref).Output(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	whole := time.Since(started)
	for i := range 10 {
		if i%5 == 0 {
			os.RemoveAll(dir)
		}
		cmd := child(t, "get", dir, ref)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		warden.Sleep(t.Context(), whole*time.Duration(i)/10)
		cmd.Process.Kill()
		cmd.Wait()

		s, err := image.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		there, err := os.ReadDir(filepath.Join(dir, "layers"))
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range there {
			if got := tree(t, filepath.Join(dir, "layers", l.Name())); !maps.Equal(got, want[l.Name()]) {
				t.Errorf("killed after %d of 10: layer %s has %d files, want %d", i, l.Name(), len(got), len(want[l.Name()]))
			}
		}
		if all, err := s.List(); err != nil || len(all) > 0 && len(there) != 4 {
			t.Errorf("killed after %d of 10: List() = %+v, %v, with %d layers", i, all, err, len(there))
		}
		if left := leftover(t, dir); len(left) > 0 {
			t.Errorf("killed after %d of 10: %q are left", i, left)
		}
		s.Close()
	}
	get(t, reopen(t, dir), ref)
}

// A child that a killed daemon has just forked holds the daemon's lock for a moment.
func TestOpenWaitsForALingeringLock(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "images")
	first := reopen(t, dir)
	synctest.Test(t, func(t *testing.T) {
		time.AfterFunc(time.Second, func() { first.Close() })
		reopen(t, dir)
	})
}

func filesOf(names []string) (files []fileHeader) {
	for _, n := range names {
		files = append(files, file(n, n))
	}
	return files
}

// A layer that may not have reached the disk when the machine went down is gotten again.
func TestPowerLoss(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "images")
	ref := save(t, simple(t, file("app", "x")))[3]
	s := reopen(t, dir)
	img := get(t, s, ref)
	attr := func() string {
		b := make([]byte, 100)
		n, err := unix.Lgetxattr(img.Layers[0], "trusted.warden.size", b)
		if err != nil {
			t.Fatal(err)
		}
		return string(b[:n])
	}
	for attr() != "1" { // in time it is on disk
		if !warden.Sleep(t.Context(), 20*time.Millisecond) {
			t.Fatalf("the layer is not synced: %q", attr())
		}
	}
	img.Close()
	s.Close()
	s = reopen(t, dir)
	if all, err := s.List(); err != nil || len(all) != 1 {
		t.Errorf("a layer that is on disk: List() = %v, %v, want its image", all, err)
	}
	s.Close()
	if err := unix.Setxattr(img.Layers[0], "trusted.warden.size", []byte("1 of-another-boot"), 0); err != nil {
		t.Fatal(err)
	}
	s = reopen(t, dir)
	if all, err := s.List(); err != nil || len(all) != 0 {
		t.Errorf("a layer that may not be on disk: List() = %v, %v, want nothing", all, err)
	}
	get(t, s, ref)
}

// Neither List nor Close leaves a lock with a child that is just starting. Like the callers of
// child, this test must not be parallel.
func TestLocksEndBesideForks(t *testing.T) {
	ref := serve(t).push("app:1", build(t, v1.Config{}, layer(t, pack(t, file("a", "a")))))
	dir := filepath.Join(t.TempDir(), "images")
	s := reopen(t, dir)
	get(t, s, ref).Close()
	testcluster.BesideForks(t, func() error {
		if all, err := s.List(); err != nil || len(all) != 1 || all[0].InUse {
			return fmt.Errorf("List() = %v, %v, want one unused image", all, err)
		}
		return nil
	})
	empty := filepath.Join(t.TempDir(), "images")
	testcluster.BesideForks(t, func() error {
		s, err := image.Open(empty)
		if err != nil {
			return err
		}
		return s.Close()
	})
}

// Prune keeps an image as long as a process uses it, also after a restart of the daemon.
func TestPrune(t *testing.T) {
	srv := serve(t)
	base := layer(t, pack(t, file("base", "12345")))
	refs := map[string]string{}
	for _, name := range []string{"held", "kept", "gone"} {
		refs[name] = srv.push(name+":1", build(t, v1.Config{User: name}, base, layer(t, pack(t, file(name, name)))))
	}
	dir := filepath.Join(t.TempDir(), "images")
	s := reopen(t, dir)
	for _, ref := range refs {
		img, err := s.Get(t.Context(), ref, login())
		if err != nil {
			t.Fatal(err)
		}
		defer img.Close()
		if ref != refs["held"] {
			img.Close()
			continue
		}
		holder := child(t, "hold")
		holder.ExtraFiles = []*os.File{img.Hold()}
		in, err := holder.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		out, err := holder.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := holder.Start(); err != nil {
			t.Fatal(err)
		}
		defer func() { in.Close(); holder.Wait() }()
		if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != "ready\n" {
			t.Fatal(line, err)
		}
		img.Close()
		defer func() {
			holder.Process.Kill()
			holder.Wait()
			removed, freed, err := s.Prune(func(image.Info) bool { return false })
			if err != nil || len(removed) != 2 || freed != 5+4+4 {
				t.Errorf("when nobody holds an image: Prune = %v, %d, %v, want both that are left, 13 bytes", removed, freed, err)
			}
			if left, err := os.ReadDir(filepath.Join(dir, "layers")); err != nil || len(left) != 0 || len(leftover(t, dir)) != 0 {
				t.Errorf("layers %v, %v and other files %q are left", left, err, leftover(t, dir))
			}
		}()
	}
	if _, err := image.Open(dir); warden.CodeOf(err) != warden.CodeInUse {
		t.Errorf("Open of an open store = %v, want %s", err, warden.CodeInUse)
	}
	s.Close()
	s = reopen(t, dir)
	pinned, _, err := image.Resolve(t.Context(), refs["kept"], login())
	if err != nil {
		t.Fatal(err)
	}
	removed, freed, err := s.Prune(func(i image.Info) bool { return i.Is(pinned) })
	if err != nil || len(removed) != 1 || !removed[0].Is(refs["gone"]) || !slices.Equal(removed[0].Names, []string{refs["gone"]}) || freed != 4 {
		t.Errorf("Prune = %+v, %d, %v, want %s alone and its 4 bytes", removed, freed, err, refs["gone"])
	}
	all, err := s.List()
	if err != nil || len(all) != 2 || all[0].InUse == all[1].InUse || all[0].Size != 9 {
		t.Errorf("List() = %+v, %v, want two images, one in use", all, err)
	}
}

// A cancelled pull leaves no files, and the next pull succeeds.
func TestCancel(t *testing.T) {
	t.Parallel()
	srv := serve(t)
	ref := srv.push("app", simple(t, file("app", "x")))
	dir := filepath.Join(t.TempDir(), "images")
	s := reopen(t, dir)
	ctx, cancel := context.WithCancel(t.Context())
	inner := srv.http
	srv.http = handler(func() { cancel() }, inner)
	if _, err := s.Get(ctx, ref, login()); !errors.Is(err, context.Canceled) {
		t.Errorf("Get = %v, want its cancellation", err)
	}
	if left := leftover(t, dir); len(left) > 0 {
		t.Errorf("%q are left", left)
	}
	srv.http = inner
	get(t, s, ref)
}

func TestOpenIsPrivate(t *testing.T) {
	needRoot(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "images")
	reopen(t, dir)
	if st, err := os.Stat(dir); err != nil || st.Mode() != fs.ModeDir|0o700 {
		t.Errorf("mode of the store = %v, %v", st.Mode(), err)
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := image.Open(dir); warden.CodeOf(err) != warden.CodePermissions || !strings.Contains(warden.HintOf(err), "chmod") {
		t.Errorf("Open of a folder that others can read = %v", err)
	}
}

// childFull gets the image args[2] into a store on a disk of its own, of 24 MiB and 4200 files,
// which it mounts at args[1].
func childFull() {
	check(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	check(unix.Mount("image-test", os.Args[1], "tmpfs", 0, "size=24m,nr_inodes=4200"))
	dir := filepath.Join(os.Args[1], "images")
	s, err := image.Open(dir)
	check(err)
	_, err = s.Get(context.Background(), os.Args[2], sensitive.Login{})
	fmt.Println(warden.CodeOf(err), err)
	for range 2400 { // two minutes
		left, err := os.ReadDir(filepath.Join(dir, "work"))
		check(err)
		if len(left) == 0 {
			fmt.Println("nothing is left")
			return
		}
		warden.Sleep(context.Background(), 50*time.Millisecond)
	}
}

// An image that does not fit on the disk is refused, and its partial files are removed.
func TestFullDisk(t *testing.T) {
	needRoot(t)
	var large, many []fileHeader
	for i := range 40 {
		large = append(large, file(fmt.Sprint(i), strings.Repeat("x", 1<<20)))
	}
	for i := range 5000 {
		many = append(many, file(fmt.Sprint(i), ""))
	}
	for cause, files := range map[string][]fileHeader{"the node's disk is too full: it takes": large, "the node's disk has too many files: of 4200 that it can have": many} {
		ref := save(t, simple(t, files...))[3]
		cmd := child(t, "full", t.TempDir(), ref)
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		out, err := cmd.Output()
		if want := string(warden.CodeUnavailable) + " getting image " + ref + ": layer 1 of 1, sha256:"; err != nil || !strings.HasPrefix(string(out), want) ||
			!strings.Contains(string(out), cause) || !strings.HasSuffix(string(out), "nothing is left\n") {
			t.Errorf("Get on a small disk = %v\n%s\nwant %s… %s", err, out, want, cause)
		}
	}
}
