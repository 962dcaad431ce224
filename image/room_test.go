package image_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"warden/image"
	"warden/internal/sensitive"
)

// childRoom mounts a disk of 24 MiB at args[1], and takes the steps in the other arguments. A step
// is "get REF", "hold REF", "fill" or "prune". After each step, it prints whether the step has
// worked, and the sizes in MiB of the store's images.
func childRoom() {
	check(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	check(unix.Mount("image-test", os.Args[1], "tmpfs", 0, "size=24m"))
	s, err := image.Open(filepath.Join(os.Args[1], "images"))
	check(err)
	var held []*image.Image
	for _, step := range os.Args[2:] {
		var err error
		switch verb, ref, _ := strings.Cut(step, " "); verb {
		case "fill":
			err = os.WriteFile(filepath.Join(os.Args[1], fmt.Sprint("fill", len(held))), make([]byte, 24<<20), 0o600)
		case "prune":
			_, _, err = s.Prune(func(image.Info) bool { return false })
		default:
			var img *image.Image
			if img, err = s.Get(context.Background(), ref, sensitive.Login{}); verb == "hold" {
				held = append(held, img)
			} else if err == nil {
				img.Close()
			}
		}
		all, lerr := s.List()
		check(lerr)
		var sizes []int64
		for _, i := range all {
			sizes = append(sizes, i.Size>>20)
		}
		slices.Sort(sizes)
		fmt.Println(err == nil, sizes)
	}
	for _, img := range held {
		img.Close()
	}
}

// If a new image does not fit, the store removes unused images, the least recently used first.
func TestUnusedImagesMakeRoom(t *testing.T) {
	needRoot(t)
	t.Parallel()
	refs := map[string]string{}
	for _, size := range []int{0, 4, 5, 6, 9, 60} {
		refs[fmt.Sprint(size)] = save(t, simple(t, file("app", strings.Repeat("x", size<<20+1))))[3]
	}
	for story, steps := range map[string][][2]string{
		"a pull": {
			{"hold 4", "true [4]"}, {"get 5", "true [4 5]"}, {"get 6", "true [4 5 6]"}, {"get 5", "true [4 5 6]"},
			{"get 60", "false [4 5 6]"}, // It can never fit.
			{"get 9", "true [4 5 9]"},
		},
		"no byte is left": {{"hold 4", "true [4]"}, {"get 5", "true [4 5]"}, {"fill", "false [4 5]"}, {"get 0", "true [0 4]"}},
		"prune":           {{"get 5", "true [5]"}, {"fill", "false [5]"}, {"prune", "true []"}},
	} {
		args, want := []string{t.TempDir()}, ""
		for _, step := range steps {
			verb, size, _ := strings.Cut(step[0], " ")
			args, want = append(args, verb+" "+refs[size]), want+step[1]+"\n"
		}
		cmd := child(t, "room", args...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		if out, err := cmd.Output(); err != nil || string(out) != want {
			t.Errorf("%s: %v\n%swant\n%s", story, err, out, want)
		}
	}
}
