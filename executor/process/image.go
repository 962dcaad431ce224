package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"warden"
	"warden/executor"
	"warden/executor/internal/runner"
	"warden/internal/durable"
	"warden/internal/running/protection"
	"warden/taskspec"
)

// Unpacked describes an image that is unpacked on this node's disk, including the image's settings
// for its program.
type Unpacked struct {
	// Layers lists the layer directories, lowest first. Their files have the image's own uids, and
	// their whiteouts are in the format of overlayfs.
	Layers                    []string
	Entrypoint, Command, Env  []string
	User, Workdir, StopSignal string
	Health                    taskspec.Health
	Shell                     []string // runs a health check in shell form; empty means /bin/sh -c
	Volumes                   []string // directories that stay writable under a read-only root
	Exposed                   []string // declared ports, such as "80/tcp" or "80"
	Hold                      *os.File // while open, keeps the image from being removed; may be nil
}

// Images provides the image of a task, and pulls it if the node does not have it. The caller of Get
// must close Unpacked.Hold.
type Images interface {
	Get(ctx context.Context, spec executor.Spec) (Unpacked, error)
}

// WithImages lets the executor run images as well as host programs, if this machine supports that.
func WithImages(images Images) Option { return func(e *Executor) { e.images = images } }

// WithoutImages restricts the executor to host programs. why is the reason that it reports for not
// running images.
func WithoutImages(why string) Option { return func(e *Executor) { e.noImages = why } }

// WithLayerBytes sets how many bytes a task can write to its root file system. The default is
// LayerBytesMax.
func WithLayerBytes(n int64) Option { return func(e *Executor) { e.layerBytes = n } }

// Pull implements executor.Puller.
func (e *Executor) Pull(ctx context.Context, spec executor.Spec) error {
	if e.images == nil {
		return warden.Errorf(warden.CodeUnsupported, "", "the process executor cannot run image %.200q", spec.Image)
	}
	img, err := e.images.Get(ctx, spec)
	if err != nil {
		return err
	}
	img.Hold.Close() // closing a nil file is harmless
	return nil
}

// imageTrial is the result of tryImages.
type imageTrial struct {
	mu    sync.Mutex // guards the fields below; held during the trial
	done  bool
	blank string
	err   error
}

// errNoRoomForTrial has a fixed text, because managers store each change of a node's trouble.
const errNoRoomForTrial = full("the node's disk is too full to run images")

// tried calls tryImages and caches the result. If the disk was full, the next call tries again.
func (e *Executor) tried() (blank string, err error) {
	t := &e.imageTrial
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.done {
		return t.blank, t.err
	}
	if blank, err = e.tryImages(); err != nil && (t.err == nil || !durable.IsFull(err)) {
		e.logger.Warn("cannot run images without a Docker Engine", "error", err)
	}
	if t.done = !durable.IsFull(err); !t.done {
		err = errNoRoomForTrial
	}
	t.blank, t.err = blank, err
	return blank, err
}

// tryImages tests whether this machine can run images by starting a trial task with an empty image.
// It returns the value for job.Blank, or the reason why images cannot run. The kernel's version
// decides nothing, because distributions add features to old kernels.
func (e *Executor) tryImages() (blank string, err error) {
	switch {
	case e.noSlots != nil:
		return "", fmt.Errorf("images need a Docker Engine on this node, because %w", e.noSlots)
	case e.noImages != "":
		return "", errors.New(e.noImages)
	case !e.userNS:
		return "", errors.New("this node has no user namespaces for tasks, which images need: `wardenctl status` says why")
	}
	if blank, err = makeBlank(e.dir, e.layerBytes); err == nil {
		err = e.probe(true, blank)
	}
	switch {
	case err == nil:
		return blank, nil
	case durable.IsFull(err):
		return "", err
	}
	// Some machines have no loop devices or no mkfs.ext4, so try again without a size limit.
	switch trial := e.probe(true, ""); {
	case durable.IsFull(trial):
		return "", trial
	case trial != nil:
		return "", fmt.Errorf("this node cannot mount images, which needs overlayfs on ID-mapped mounts "+
			"(Linux 5.19, or a kernel with that backport): %w", trial)
	}
	e.dropped.Drop(e.logger, protection.WriteLimit, err)
	return "", nil
}

// fromImage fills in the image's defaults for the settings that the service leaves open. Errors:
// CodeInvalid if the resulting task cannot run.
func (j *job) fromImage(img Unpacked) error {
	const op = "checking the task"
	c := &j.Container
	switch {
	case j.Network == "":
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the task has no network, and a node without a Docker Engine has no default bridge"),
			"connect the service to a network, or choose one of --network host and --network none")
	case len(img.Layers) > layersMax:
		return warden.Errorf(warden.CodeInvalid, op, "the image has %d layers; the limit is %d", len(img.Layers), layersMax)
	}
	j.imageCommand = j.Program.FromImage(img.Entrypoint, img.Command)
	j.Command = j.CommandLine(img.Entrypoint, img.Command)
	if len(j.Command) == 0 || j.Command[0] == "" {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the task has no command, and the image %s has no entrypoint or default command", warden.Clip(j.Program.Image)),
			"give a command after the image")
	}
	j.Env = runner.Merge(img.Env, j.Env)
	c.User = cmp.Or(c.User, img.User)
	c.Workdir = cmp.Or(c.Workdir, img.Workdir)
	c.StopSignal = cmp.Or(c.StopSignal, img.StopSignal)
	j.Health = j.Health.Over(img.Health)
	if err := j.Health.Check(); err != nil {
		return err
	}
	j.Check, j.shell = j.Health.Command(img.Shell), img.Shell
	j.Layers, j.Exposed = img.Layers, exposedPorts(img.Exposed)
	c.ReadOnly = c.ReadOnly || c.IsStrict()
	if c.ReadOnly {
		// A mount of the service replaces an image volume at the same path.
		j.Writable = slices.DeleteFunc(slices.Clone(img.Volumes), func(v string) bool {
			return slices.ContainsFunc(j.Mounts, func(m taskspec.Mount) bool { return m.Target == filepath.Clean(v) })
		})
	}
	for _, v := range img.Volumes {
		if v = filepath.Clean("/" + v); v == "/" || v == warden.SecretsDir {
			return warden.Errorf(warden.CodeInvalid, op, "the image has a volume at %s, which Warden uses itself", v)
		}
	}
	return nil
}

// exposedPorts returns an image's ports in the form "80/tcp", sorted. It leaves out malformed ones.
func exposedPorts(declared []string) (ports []string) {
	for _, text := range declared {
		number, protocol, _ := strings.Cut(strings.ToLower(text), "/")
		protocol = cmp.Or(protocol, "tcp")
		if n, err := strconv.ParseUint(number, 10, 16); err == nil && n > 0 && slices.Contains([]string{"tcp", "udp", "sctp"}, protocol) {
			ports = append(ports, fmt.Sprintf("%d/%s", n, protocol))
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// checkContainer rejects container settings that this executor does not support. Errors:
// CodeInvalid.
func (e *Executor) checkContainer(p taskspec.Program) error {
	const op = "checking the task"
	c := p.Container
	if name := c.EngineCapability(p.Network); name != "" {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the process executor cannot give a task the capability %s: it would give the task power over the node", name),
			"remove it with --cap-drop, or run the service on a node with a Docker Engine")
	}
	if len(c.Capabilities()) > 0 && !e.userNS {
		return warden.Errorf(warden.CodeInvalid, op, "this node cannot give tasks capabilities, because it has no user namespaces for them")
	}
	for _, u := range c.Ulimits {
		if taskspec.UlimitNumber(u.Name) < 0 {
			return warden.Errorf(warden.CodeInvalid, op, "the ulimit %.100q does not exist", u.Name)
		}
	}
	if c.StopSignal != "" && taskspec.SignalNumber(taskspec.SignalName(c.StopSignal)) == 0 {
		return warden.Errorf(warden.CodeInvalid, op, "the stop signal %.100q does not exist", c.StopSignal)
	}
	if warden.KindOf(p.Image) == warden.KindHost && (c.User != "" || len(c.Groups) > 0) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a task with the image host always runs as its own unprivileged user"), "leave out the user and the groups, or run an image")
	}
	return nil
}
