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

// Image is an image that a test has built. It consists of layer directories, lowest first, and the
// settings for its program.
type Image struct {
	Layers                    []string
	Entrypoint, Command, Env  []string
	User, Workdir, StopSignal string
	Volumes                   []string
	Exposed                   []string // such as "80/tcp"
	Health                    taskspec.Health
}

// entrypoints behave like those of the official images: they start as root, prepare their data and
// change to another user.
//
//go:embed testdata/entrypoints
var entrypoints embed.FS

// basics are the packages that the suite's scripts need.
var basics = []string{"base-files", "bash", "coreutils", "dash", "findutils", "grep", "hostname", "libc-bin", "mawk", "mount", "perl-base", "sed", "util-linux", "ncurses-base"}

// Images builds images on demand from the Debian packages that are installed on this machine. The
// image "debian" has a shell, and each other image is named after its program.
type Images struct {
	dir   string
	known packages

	mu   sync.Mutex // guards made
	made map[string]Image
}

// ImagesVar is an environment variable that may name a directory with prebuilt images, for hosts on
// which building them is slow.
const ImagesVar = "WARDEN_TEST_IMAGES"

// NewImages returns images that live until the end of the test.
func NewImages(t testing.TB) *Images {
	t.Helper()
	return NewImagesIn(t, t.TempDir())
}

// NewImagesIn is like NewImages, but keeps the images in dir so that several tests can share them.
// The caller removes dir.
func NewImagesIn(t testing.TB, dir string) *Images {
	t.Helper()
	status, err := os.ReadFile("/var/lib/dpkg/status")
	if err != nil {
		t.Skipf("needs Debian's packages (%v): `make test-all` runs the test on Debian", err)
	}
	return &Images{dir: cmp.Or(os.Getenv(ImagesVar), dir), known: parsePackages(status), made: map[string]Image{}}
}

// recipes list the packages and settings that each image adds to the image "debian".
var recipes = map[string]struct {
	packages []string
	image    Image
}{
	"debian": {basics, Image{Workdir: "/tmp"}},
	"acme":   {[]string{"lego", "nginx-light", "curl"}, Image{}},
	"tools":  {[]string{"iputils-ping", "busybox", "sudo"}, Image{}},
	"tls":    {[]string{"postgresql", "nginx-light", "curl"}, Image{}},
	"nginx": {[]string{"nginx-light"}, Image{Entrypoint: []string{"/usr/local/bin/entrypoint"}, Command: []string{"nginx", "-g", "daemon off;"}, StopSignal: "SIGQUIT",
		Exposed: []string{"80/tcp", "443/udp"},
		Health:  taskspec.Health{Test: []string{"CMD-SHELL", `perl -MIO::Socket::INET -e 'exit !IO::Socket::INET->new("127.0.0.1:80")'`}, Interval: time.Second, StartPeriod: patience}}},
	"redis": {[]string{"redis-server"}, Image{Entrypoint: []string{"entrypoint"}, Command: []string{"redis-server", "--protected-mode", "no"}, Workdir: "/data",
		Volumes: []string{"/data"}}},
	"postgres": {[]string{"postgresql"}, Image{Entrypoint: []string{"entrypoint"}, Command: []string{"postgres"}, StopSignal: "SIGINT",
		Env: []string{"PGDATA=/var/lib/postgresql/data"}, Volumes: []string{"/var/lib/postgresql/data"}}},
	"mariadb": {[]string{"mariadb-server"}, Image{Entrypoint: []string{"entrypoint"}, Command: []string{"mariadbd"}, Volumes: []string{"/var/lib/mysql"}}},
	"rabbitmq": {[]string{"rabbitmq-server"}, Image{Entrypoint: []string{"entrypoint"}, Command: []string{"/usr/lib/rabbitmq/bin/rabbitmq-server"},
		Env: []string{"HOME=/var/lib/rabbitmq"}, Volumes: []string{"/var/lib/rabbitmq"}}},
}

// Get returns an image. Errors: CodeInvalid if the name is unknown or the image's packages are not
// installed.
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
	for name, packages := range layers {
		if err := makeLayer(filepath.Join(i.dir, name), packages, name); err != nil {
			return Image{}, err
		}
	}
	i.made[name] = img
	return img, nil
}

// packages maps each installed package to its dependencies, according to dpkg. Each dependency is a
// list of alternatives.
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
		for need := range strings.SplitSeq(fields["Pre-Depends"]+","+fields["Depends"], ",") {
			if need = strings.ReplaceAll(version.ReplaceAllString(need, ""), " ", ""); need != "" {
				needs = append(needs, strings.Split(need, "|"))
			}
		}
		all[fields["Package"]] = needs
		for name := range strings.SplitSeq(version.ReplaceAllString(fields["Provides"], ""), ",") {
			if name = strings.TrimSpace(name); name != "" && all[name] == nil {
				all[name] = [][]string{{fields["Package"]}}
			}
		}
	}
	return all
}

// closure returns the named packages and all their dependencies, or nil if a named package is not
// installed.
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

// unneeded matches the files that no program of a test needs.
var unneeded = regexp.MustCompile(`^/usr/(share/(doc|man|locale|info|lintian|bug|i18n)|include|lib/(llvm-[0-9]+|python3|systemd|postgresql/[0-9]+/lib/bitcode))/|/libLLVM`)

// makeLayer creates a layer with the files of the packages and the named entrypoint script. It uses
// hard links to this machine's files where possible, and never changes those files. An existing
// layer is left as it is.
func makeLayer(root string, packages []string, entrypoint string) error {
	if err := os.Mkdir(root, 0o755); errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	if script, err := entrypoints.ReadFile("testdata/entrypoints/" + entrypoint); err == nil {
		path := filepath.Join(root, "usr/local/bin/entrypoint")
		// The recipes call this name.
		official := filepath.Join(root, "usr/local/bin/docker-entrypoint.sh")
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, script, 0o755), os.Link(path, official)); err != nil {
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
	for _, link := range []string{"awk"} { // symlinks that update-alternatives creates
		paths = append(paths, "/etc/alternatives/"+link, "/usr/bin/"+link)
	}
	l := layer{root, map[string]string{"/": "/"}}
	for _, path := range paths {
		if path == "/." || unneeded.MatchString(path) {
			continue
		}
		if err := l.add(path); err != nil {
			return err
		}
	}
	for path, content := range settings[entrypoint] {
		// The file may be a hard link to this machine's file, which must not change.
		path = filepath.Join(root, path)
		if err := errors.Join(os.RemoveAll(path), os.WriteFile(path, []byte(content), 0o644)); err != nil {
			return err
		}
	}
	return os.Symlink("/proc/mounts", filepath.Join(root, "etc/mtab")) // as a Docker Engine adds it
}

// settings holds the files that each image has in place of those of this machine.
var settings = map[string]map[string]string{"tools": {
	// Without a PAM session, sudo replaces itself with the command, as a set-uid gosu does.
	"/etc/sudoers":     "Defaults !pam_session, !pam_setcred\nwww-data ALL=NOPASSWD: ALL\n",
	"/etc/pam.d/sudo":  "auth required pam_permit.so\naccount required pam_permit.so\nsession required pam_permit.so\n",
	"/etc/pam.d/other": "",
}}

// layer is a directory that is being filled with files of this machine.
type layer struct {
	root string
	dirs map[string]string // caches the results of dir
}

// dir adds a directory of this machine to the layer and returns its path with all symlinks
// resolved, such as /usr/bin for /bin.
func (l layer) dir(path string) (string, error) {
	if resolved, ok := l.dirs[path]; ok {
		return resolved, nil
	}
	resolved, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}
	l.dirs[path] = resolved
	return resolved, l.add(resolved)
}

// add adds a file of this machine and its parent directories to the layer. A missing file is
// ignored.
func (l layer) add(path string) error {
	dir, err := l.dir(filepath.Dir(path))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	path = filepath.Join(dir, filepath.Base(path))
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) { // the package lists a file that was removed
		return nil
	}
	if err != nil {
		return err
	}
	to := filepath.Join(l.root, path)
	if _, err := os.Lstat(to); err == nil {
		return nil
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
	err = errors.Join(err, file.Chown(int(owner.Uid), int(owner.Gid)), file.Chmod(info.Mode()), file.Close())
	capabilities := make([]byte, 64)
	if n, absent := syscall.Getxattr(path, "security.capability", capabilities); absent == nil {
		err = errors.Join(err, syscall.Setxattr(to, "security.capability", capabilities[:n], 0))
	}
	return err
}

const needsPerl = "needs the package perl-base: `make test-all` runs the test on Debian"
