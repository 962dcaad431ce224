package main

import (
	"cmp"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"warden"
	"warden/daemon"
	"warden/dockertls"
	"warden/internal/host"
)

// dockerPort is the port on which Docker's clients expect TLS.
const dockerPort = "2376"

// dockerOptions holds the flags of `warden run` that concern Docker's API.
type dockerOptions struct {
	socket, listen string
	files          dockertls.Paths
}

func (o *dockerOptions) add(f *pflag.FlagSet) {
	f.StringVar(&o.socket, "docker-socket", "", "path of a socket that serves Docker's API, with the mode and the rights of the local socket (default: off)")
	f.StringVar(&o.listen, "docker-listen", "", "address[:port] where a manager serves Docker's API to operators, with TLS only, such as 0.0.0.0:"+dockerPort+"; a worker does not listen there (default: off)")
	f.StringVar(&o.files.Cert, "tls-cert", "", "file with the certificate for --docker-listen, from your own CA (default: a certificate from the cluster's API CA)")
	f.StringVar(&o.files.Key, "tls-key", "", "file with the key of --tls-cert")
	f.StringVar(&o.files.CA, "tls-ca", "", "file with the CAs whose clients may use --docker-listen; an admin binds each client's subject to an operator")
}

// configureDocker checks the flags for Docker's API, reads the files that they name, and sets their
// fields in cfg. It may change o.executor, so call it before newExecutor.
func (o *options) configureDocker(cfg *daemon.Config) (err error) {
	if cfg.DockerSocket, err = o.dockerSocket(cfg.StateDir); err != nil {
		return err
	}
	if cfg.DockerListen, err = dockerAddress(o.docker.listen, o.listen); err != nil {
		return err
	}
	cfg.DockerFiles, err = o.docker.open(cfg.Logger.With("part", "docker"))
	return err
}

// dockerSocket returns the path in --docker-socket. If that is the path of the engine's socket,
// the node has no engine, and must not take its own socket for one.
func (o *options) dockerSocket(stateDir string) (string, error) {
	const op = "reading --docker-socket"
	path := strings.TrimPrefix(o.docker.socket, "unix://")
	switch place := placeOf(path); {
	case path == "":
	case strings.Contains(path, "://"):
		return "", warden.Hint(warden.Errorf(warden.CodeUsage, op, "%q is not a path", path), "for a TCP port, use --docker-listen")
	case strings.HasPrefix(path, "@"):
		return "", warden.Hint(warden.Errorf(warden.CodeUsage, op, "an abstract socket has no mode, so every user could use it"), "give a path, such as /run/warden/docker.sock")
	case place == placeOf(o.socket):
		return "", warden.Hint(warden.Errorf(warden.CodeUsage, op, "%s is also the local socket, which does not speak Docker's API", path), "give another path, such as /run/warden/docker.sock")
	case place != placeOf(engineSocket()):
	case o.executor == "docker" || host.HasTasks(filepath.Join(stateDir, "tasks", dockerDir)):
		return "", warden.Hint(warden.Errorf(warden.CodeUsage, op, "%s is the socket of the Docker Engine that runs this node's tasks", path), "give another path, such as /run/warden/docker.sock")
	case o.executor == "auto":
		o.executor = "process"
	}
	o.docker.socket = path
	return path, nil
}

// guarded returns the paths that a bind mount must not expose. A task that can write --tls-ca can
// act as any operator with a subject, and a task that can read --tls-key can pose as the manager.
func (o dockerOptions) guarded() (paths []string) {
	for _, path := range []string{o.socket, o.files.Key, o.files.CA} {
		if path != "" {
			paths = append(paths, placeOf(path))
		}
	}
	return paths
}

// engineSocket returns the path at which the docker executor expects the Docker Engine.
func engineSocket() string {
	return strings.TrimPrefix(cmp.Or(os.Getenv("DOCKER_HOST"), defaultEngine), "unix://")
}

// placeOf returns the absolute path of a file that may not exist yet. The symlinks among the
// folders that exist are resolved, such as /var/run.
func placeOf(path string) string {
	// The path is not cleaned, because ".." after a symlink leads to the parent of the target.
	if wd, err := os.Getwd(); err == nil && !filepath.IsAbs(path) {
		path = wd + "/" + path
	}
	dir, name := filepath.Split(strings.TrimRight(path, "/"))
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	} else if dir != "" {
		dir = placeOf(dir)
	}
	return filepath.Join(dir, name)
}

// dockerAddress returns HOST:PORT for a value of --docker-listen, or "" if the value is empty.
// listen is the value of --listen. Pure.
func dockerAddress(given, listen string) (string, error) {
	if given == "" {
		return "", nil
	}
	refuse := func(why string) error {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "reading --docker-listen "+warden.Clip(given), "%s", why),
			"give an address of this host with an optional :PORT, such as 0.0.0.0:"+dockerPort)
	}
	address := strings.TrimPrefix(given, "tcp://")
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = strings.Trim(address, "[]"), dockerPort
	}
	_, notIP := netip.ParseAddr(host)
	n, err := strconv.ParseUint(port, 10, 16)
	ownHost, ownPort, _ := net.SplitHostPort(listen)
	everywhere := func(host string) bool { return host == "" || host == "0.0.0.0" || host == "::" }
	switch {
	case strings.Contains(address, "/"):
		return "", warden.Hint(refuse("this is not a TCP address"), "for a Unix socket, use --docker-socket")
	case notIP != nil && (strings.ContainsAny(host, ": ") || host != "" && strings.Trim(host, "0123456789.") == ""):
		return "", refuse("this is neither an IP address nor a host name")
	case err != nil || n == 0:
		return "", refuse("the port must be a number from 1 to 65535")
	case port == ownPort && (host == ownHost || everywhere(host) || everywhere(ownHost)):
		return "", refuse("Docker's API needs a port other than that of --listen")
	}
	return net.JoinHostPort(host, port), nil
}

// open reads the files of the user's own CA. It returns nil if no flag names one.
func (o dockerOptions) open(logger *slog.Logger) (*dockertls.Files, error) {
	var missing []string
	for _, f := range [][2]string{{"--tls-cert", o.files.Cert}, {"--tls-key", o.files.Key}, {"--tls-ca", o.files.CA}, {"--docker-listen", o.listen}} {
		if f[1] == "" {
			missing = append(missing, f[0])
		}
	}
	switch {
	case o.files == dockertls.Paths{}:
		return nil, nil
	case len(missing) > 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "using your own CA for Docker's API", "these flags are missing: %s", strings.Join(missing, ", ")),
			"give --docker-listen, --tls-cert, --tls-key and --tls-ca together. With --docker-listen alone, the cluster's API CA signs the manager's certificate")
	}
	return dockertls.Open(o.files, logger)
}
