package docker_test

import (
	"archive/tar"
	"bytes"
	"context"
	"debug/elf"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/moby/moby/client"

	"warden"
	"warden/executor"
	"warden/taskspec"
	"warden/test/testcluster"
)

// TestFromScratch checks that an image with nothing but a static program runs with the real gate,
// which is also statically linked.
func TestFromScratch(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	program, err := os.ReadFile(testcluster.Program(t, "executor/docker/testdata/program"))
	if err != nil {
		t.Fatal(err)
	}
	file, canary := password()
	task := start(t, l.realGate(t), executor.Spec{Program: taskspec.Program{Image: l.load(t, bytes.NewReader(tarOf(t, "program", program)), `ENTRYPOINT ["/program"]`),
		Command: []string{"/run/secrets/password"}}, Secrets: []executor.SecretFile{file}})
	if exit := wait(t, task); exit.Code != 7 || logs(t, task) != canary+"\n" {
		t.Errorf("ended with %+v, log %q", exit, logs(t, task))
	}
	// If the gate cannot run in the image, Start reports an error instead of waiting for the gate.
	dynamic := l.executor(t, tasksDir(t))
	if interp, err := exec.Command("ldd", "/proc/self/exe").Output(); err == nil && bytes.Contains(interp, []byte("=>")) {
		_, err := dynamic.Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: l.image(t, "FROM scratch", "COPY Dockerfile /"), Command: []string{"x"}}})
		if warden.CodeOf(err) != warden.CodeInternal || !strings.Contains(err.Error(), "no such file") {
			t.Errorf("Start(gate that cannot run) = %v", err)
		}
	}
}

// TestForeignProgram checks that Start refuses a program for another architecture and gives the
// reason. The seccomp filter would kill such a program with SIGSYS at its first system call.
func TestForeignProgram(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	spec := executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: l.build(t, "FROM "+l.base+"\nADD root.tar /\n", tarOf(t, "program", program32(t))), Command: []string{"/program"}}}
	if _, err := e.Start(t.Context(), spec); warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), "is not an executable for linux/"+runtime.GOARCH) {
		t.Errorf("Start(32-bit program) = %v", err)
	}
	if left := l.residue(t, e.dir, spec.TaskID); len(left) > 0 {
		t.Errorf("Start(32-bit program) left %q", left)
	}
}

// TestForeignImage checks that Start refuses an image for another platform, even if the engine
// already has the image.
func TestForeignImage(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	files := tarOf(t, "program", []byte("\x7fELF of another machine"))
	content, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil })
	if err != nil {
		t.Fatal(err)
	}
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: "s390x", Config: v1.Config{Cmd: []string{"/program"}}})
	if err == nil {
		img, err = mutate.AppendLayers(img, content)
	}
	tag, err2 := name.NewTag("127.0.0.1:5999/foreign-" + warden.NewID() + ":1")
	var b bytes.Buffer
	if err := errors.Join(err, err2, tarball.Write(tag, img, &b)); err != nil {
		t.Fatal(err)
	}
	loaded, err := l.cli.ImageLoad(t.Context(), &b)
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.Copy(io.Discard, loaded)
	if err := errors.Join(err, loaded.Close()); err != nil {
		t.Fatal(err)
	}
	defer l.cli.ImageRemove(context.Background(), tag.String(), client.ImageRemoveOptions{})
	_, err = l.realGate(t).Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: tag.String()}})
	if want := "the image is for linux/s390x; this node runs linux/" + runtime.GOARCH; warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), want) {
		t.Errorf("Start() = %v, want %q", err, want)
	}
}

// program32 returns an i386 program that calls exit(0). An amd64 machine may be able to run it, but
// the seccomp filter would kill it.
func program32(t *testing.T) []byte {
	t.Helper()
	if runtime.GOARCH != "amd64" {
		t.Skip("the program is for i386")
	}
	const base, head = 0x8048000, 52 + 32
	code := []byte{0xb8, 1, 0, 0, 0, 0x31, 0xdb, 0xcd, 0x80} // mov eax, 1; xor ebx, ebx; int 0x80
	size := uint32(head + len(code))
	h := elf.Header32{Type: uint16(elf.ET_EXEC), Machine: uint16(elf.EM_386), Version: 1, Entry: base + head, Phoff: 52, Ehsize: 52, Phentsize: 32, Phnum: 1}
	copy(h.Ident[:], elf.ELFMAG+"\x01\x01\x01") // 32 bits, little-endian, version 1
	p := elf.Prog32{Type: uint32(elf.PT_LOAD), Vaddr: base, Paddr: base, Filesz: size, Memsz: size, Flags: uint32(elf.PF_R | elf.PF_X), Align: 0x1000}
	var b bytes.Buffer
	if err := errors.Join(binary.Write(&b, binary.LittleEndian, h), binary.Write(&b, binary.LittleEndian, p), second(b.Write(code))); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func tarOf(t *testing.T, name string, data []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	if err := errors.Join(w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(data))}), second(w.Write(data)), w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}
