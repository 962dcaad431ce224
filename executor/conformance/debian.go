package conformance

import (
	"bytes"
	"cmp"
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"warden"
	"warden/taskspec"
)

// Image is what an image has that a test made: layers as folders, lowest first, and what it says of its program.
type Image struct {
	Layers                    []string
	Entrypoint, Command, Env  []string
	User, Workdir, StopSignal string
	Volumes                   []string
	Health                    taskspec.Health
}

// entrypoints behave like those of the official images: they start as root, prepare their data and change to another user.
//
//go:embed testdata/entrypoints
var entrypoints embed.FS

// basics are the packages that the suite's scripts need.
var basics = []string{"base-files", "bash", "coreutils", "dash", "findutils", "grep", "hostname", "libc-bin", "mawk", "mount", "perl-base", "sed", "util-linux", "ncurses-base"}

// Images makes images of Debian's packages, as this machine has them installed, when they are asked for: "debian" has a shell, the others are called as
// their program.
type Images struct {
	dir   string
	known packages

	mu   sync.Mutex // guards made
	made map[string]Image
}

// ImagesVar is an environment variable that may name the folder of Images that were made before, for a host on which that takes long.
const ImagesVar = "WARDEN_TEST_IMAGES"

// NewImages returns images that live until the end of the test.
func NewImages(t testing.TB) *Images {
	t.Helper()
	status, err := os.ReadFile("/var/lib/dpkg/status")
	if err != nil {
		t.Skipf("images are made of Debian's packages: %v", err)
	}
	return &Images{dir: cmp.Or(os.Getenv(ImagesVar), t.TempDir()), known: parsePackages(status), made: map[string]Image{}}
}

// recipes say what is in an image beside what "debian" has.
var recipes = map[string]struct {
	packages []string
	image    Image
}{
	"debian": {basics, Image{Workdir: "/tmp"}},
	"nginx": {[]string{"nginx-light"}, Image{Entrypoint: []string{"/usr/local/bin/entrypoint"}, Command: []string{"nginx", "-g", "daemon off;"}, StopSignal: "SIGQUIT",
		Health: taskspec.Health{Test: []string{"CMD-SHELL", `perl -MIO::Socket::INET -e 'exit !IO::Socket::INET->new("127.0.0.1:80")'`}, Interval: time.Second}}},
	"redis": {[]string{"redis-server"}, Image{Entrypoint: []string{"entrypoint"}, Command: []string{"redis-server", "--protected-mode", "no"}, Workdir: "/data",
		Volumes: []string{"/data"}}},
	"postgres": {[]string{"postgresql"}, Image{Entrypoint: []string{"entrypoint"}, Command: []string{"postgres"}, StopSignal: "SIGINT",
		Env: []string{"PGDATA=/var/lib/postgresql/data"}, Volumes: []string{"/var/lib/postgresql/data"}}},
	"mariadb": {[]string{"mariadb-server"}, Image{Entrypoint: []string{"entrypoint"}, Command: []string{"mariadbd"}, Volumes: []string{"/var/lib/mysql"}}},
	"rabbitmq": {[]string{"rabbitmq-server"}, Image{Entrypoint: []string{"entrypoint"}, Command: []string{"/usr/lib/rabbitmq/bin/rabbitmq-server"},
		Env: []string{"HOME=/var/lib/rabbitmq"}, Volumes: []string{"/var/lib/rabbitmq"}}},
}

// Get returns an image. Errors: CodeInvalid for one that does not exist, or whose packages this machine does not have.
func (i *Images) Get(name string) (Image, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if img, ok := i.made[name]; ok {
		return img, nil
	}
	recipe, base := recipes[name], i.known.closure(basics)
	packages := i.known.closure(recipe.packages)
	if len(packages) == 0 || len(base) == 0 {
		return Image{}, warden.Errorf(warden.CodeInvalid, "making image "+name, "this machine does not have its packages: make setup")
	}
	img, layers := recipe.image, map[string][]string{"debian": base}
	img.Layers = []string{filepath.Join(i.dir, "debian")}
	if name != "debian" {
		layers[name] = slices.DeleteFunc(packages, func(p string) bool { return slices.Contains(base, p) })
		img.Layers = append(img.Layers, filepath.Join(i.dir, name))
	}
	for layer, packages := range layers {
		if err := makeLayer(filepath.Join(i.dir, layer), packages, layer); err != nil {
			return Image{}, err
		}
	}
	i.made[name] = img
	return img, nil
}

// packages are what dpkg knows: the needs of each installed package, each a list of alternatives.
type packages map[string][][]string

var version = regexp.MustCompile(`\([^)]*\)|\[[^]]*\]|:any|:native`)

func parsePackages(status []byte) packages {
	all := packages{}
	for paragraph := range bytes.SplitSeq(status, []byte("\n\n")) {
		fields := map[string]string{}
		for line := range strings.Lines(string(paragraph)) {
			if name, value, ok := strings.Cut(line, ":"); ok && line[0] != ' ' {
				fields[name] = strings.TrimSpace(value)
			}
		}
		if !strings.HasSuffix(fields["Status"], " installed") {
			continue
		}
		needs := [][]string{}
		for _, need := range strings.Split(fields["Pre-Depends"]+","+fields["Depends"], ",") {
			if need = strings.ReplaceAll(version.ReplaceAllString(need, ""), " ", ""); need != "" {
				needs = append(needs, strings.Split(need, "|"))
			}
		}
		all[fields["Package"]] = needs
		for _, name := range strings.Split(version.ReplaceAllString(fields["Provides"], ""), ",") {
			if name = strings.TrimSpace(name); name != "" && all[name] == nil {
				all[name] = [][]string{{fields["Package"]}}
			}
		}
	}
	return all
}

// closure returns packages with all that they need; nil where one is not installed.
func (p packages) closure(names []string) []string {
	todo, done := slices.Clone(names), []string{}
	for len(todo) > 0 {
		name := todo[0]
		todo = todo[1:]
		if slices.Contains(done, name) {
			continue
		}
		needs, installed := p[name]
		if !installed && slices.Contains(names, name) {
			return nil
		}
		done = append(done, name)
		for _, alternatives := range needs {
			if i := slices.IndexFunc(alternatives, func(n string) bool { return p[n] != nil }); i >= 0 {
				todo = append(todo, alternatives[i])
			}
		}
	}
	return done
}

// What no program of a test needs.
var unneeded = regexp.MustCompile(`^/usr/(share/(doc|man|locale|info|lintian|bug|i18n)|include|lib/(llvm-[0-9]+|python3|systemd|postgresql/[0-9]+/lib/bitcode))/|/libLLVM`)

// makeLayer makes a layer with the files of packages, and the entrypoint of that name: links to files of this machine where it can, and it changes
// none of them. One that is there stays.
func makeLayer(root string, packages []string, entrypoint string) error {
	if err := os.Mkdir(root, 0o755); errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	if script, err := entrypoints.ReadFile("testdata/entrypoints/" + entrypoint); err == nil {
		path := filepath.Join(root, "usr/local/bin/entrypoint")
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, script, 0o755)); err != nil {
			return err
		}
	}
	paths := []string{"/bin", "/sbin", "/lib", "/lib64", "/etc", "/etc/passwd", "/etc/group", "/etc/nsswitch.conf", "/etc/ld.so.cache"}
	for _, name := range packages {
		lists, err := filepath.Glob("/var/lib/dpkg/info/" + name + "*.list")
		if err != nil {
			return err
		}
		for _, list := range lists {
			if own := strings.TrimSuffix(filepath.Base(list), ".list"); own != name && !strings.HasPrefix(own, name+":") {
				continue
			}
			b, err := os.ReadFile(list)
			if err != nil {
				return err
			}
			paths = append(paths, strings.Split(strings.TrimSpace(string(b)), "\n")...)
		}
	}
	for _, link := range []string{"awk"} { // of update-alternatives
		paths = append(paths, "/etc/alternatives/"+link, "/usr/bin/"+link)
	}
	for _, path := range paths {
		if path == "/." || unneeded.MatchString(path) {
			continue
		}
		if err := copyFile(root, path); err != nil {
			return err
		}
	}
	return nil
}

func copyFile(root, path string) error {
	dir, err := filepath.EvalSymlinks(filepath.Dir(path)) // /bin/sh is in /usr/bin
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	path = filepath.Join(dir, filepath.Base(path))
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) { // removed by somebody
		return nil
	}
	if err != nil {
		return err
	}
	to := filepath.Join(root, path)
	if _, err := os.Lstat(to); err == nil {
		return nil
	}
	if dir != "/" {
		if err := copyFile(root, dir); err != nil {
			return err
		}
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return fmt.Errorf("%s: no owner", path)
	}
	switch {
	case info.IsDir():
		return errors.Join(os.Mkdir(to, 0o755), os.Chown(to, int(owner.Uid), int(owner.Gid)), os.Chmod(to, info.Mode()))
	case info.Mode()&fs.ModeSymlink != 0:
		target, err := os.Readlink(path)
		return errors.Join(err, os.Symlink(target, to))
	case !info.Mode().IsRegular() || os.Link(path, to) == nil:
		return nil
	}
	from, err := os.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()
	file, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, from)
	return errors.Join(err, file.Chown(int(owner.Uid), int(owner.Gid)), file.Chmod(info.Mode()), file.Close())
}
