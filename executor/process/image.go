package process

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// Unpacked is an image on this node's disk, and what it says of its program.
type Unpacked struct {
	Layers                    []string // folders, lowest first: files with the image's own uids, and whiteouts as overlayfs has them
	Entrypoint, Command, Env  []string
	User, Workdir, StopSignal string
	Health                    taskspec.Health
	Shell                     []string // that a line of the health check is for; empty: /bin/sh -c
	Volumes                   []string // folders that a program writes to even where its root is read-only
	Hold                      *os.File // keeps the image on the node while a process has it open; may be nil
}

// Images finds the image of a task, and gets it where the node does not have it. The caller closes Hold.
type Images interface {
	Get(ctx context.Context, spec executor.Spec) (Unpacked, error)
}

// WithImages has the executor run images, too, where this machine can.
func WithImages(images Images) Option { return func(e *Executor) { e.images = images } }

// WithoutImages says why the executor has no images. It runs programs of the host.
func WithoutImages(why string) Option { return func(e *Executor) { e.noImages = why } }

// WithLayerBytes sets how much a task can write to its image, in the place of LayerBytesMax.
func WithLayerBytes(n int64) Option { return func(e *Executor) { e.layerBytes = n } }

// The first kernel that puts an overlay over layers with mapped ids.
const kernelMajor, kernelMinor = 5, 19

// tryImages finds out whether this machine can run images, with a task that has an empty one. It returns the file system that tasks write to, as job.Blank, or
// why there can be none.
func (e *Executor) tryImages() (blank, trouble string) {
	defer func() {
		if trouble != "" {
			e.logger.Warn("cannot run images", "error", trouble)
		}
	}()
	var name unix.Utsname
	if err := unix.Uname(&name); err == nil {
		trouble = oldKernel(unix.ByteSliceToString(name.Release[:]))
	}
	switch {
	case e.noImages != "":
		return "", e.noImages
	case trouble != "":
		return "", trouble
	case !e.userNS:
		return "", "this node has no user namespaces for tasks, which images need: the daemon's log says why"
	}
	blank, err := makeBlank(e.dir, e.layerBytes)
	if err == nil {
		err = e.probe(true, blank)
	}
	if err != nil { // some machines have no loop devices, or no mkfs.ext4
		if trial := e.probe(true, ""); trial != nil {
			return "", fmt.Sprintf("this node cannot mount images: %v", trial)
		}
		e.logger.Warn("cannot limit what tasks write to their images", "error", err)
		return "", ""
	}
	return blank, ""
}

// oldKernel says why a kernel of this release cannot run images; "" if it can. Pure.
func oldKernel(release string) string {
	var major, minor int
	if n, _ := fmt.Sscanf(release, "%d.%d", &major, &minor); n == 2 && (major < kernelMajor || major == kernelMajor && minor < kernelMinor) {
		return fmt.Sprintf("images need Linux %d.%d or later without a Docker Engine; this node has %.100s", kernelMajor, kernelMinor, release)
	}
	return ""
}

// fromImage completes the job with what the image says and the service does not. Errors: CodeInvalid for a task that cannot run so.
func (j *job) fromImage(img Unpacked) error {
	const op = "checking the task"
	c := &j.Container
	switch {
	case j.Network == "":
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "without a Docker Engine there is no default bridge for an image without a network"),
			"connect the service to a network, or choose one of --network host and --network none")
	case len(img.Layers) > layersMax:
		return warden.Errorf(warden.CodeInvalid, op, "the image has %d layers; the limit is %d", len(img.Layers), layersMax)
	}
	j.Command = j.CommandLine(img.Entrypoint, img.Command)
	if len(j.Command) == 0 || j.Command[0] == "" {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it has no command, and the image %s has no entrypoint or default command", warden.Clip(j.Program.Image)),
			"give a command after the image")
	}
	j.Env = merge(img.Env, j.Env)
	if c.User == "" {
		c.User = img.User
	}
	if c.Workdir == "" {
		c.Workdir = img.Workdir
	}
	if c.StopSignal == "" {
		c.StopSignal = img.StopSignal
	}
	j.Health = j.Health.Over(img.Health)
	if err := j.Health.Check(); err != nil {
		return err
	}
	j.Check = j.Health.Command(img.Shell)
	j.Layers = img.Layers
	c.ReadOnly = c.ReadOnly || c.IsStrict()
	if c.ReadOnly {
		j.Writable = slices.DeleteFunc(slices.Clone(img.Volumes), func(v string) bool { // what the service mounts there takes its place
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

// merge returns the variables of base and of over, which wins. Pure.
func merge(base, over []string) []string {
	out := slices.Clone(over)
	for _, v := range base {
		name, _, _ := strings.Cut(v, "=")
		if !slices.ContainsFunc(over, func(o string) bool { return strings.HasPrefix(o, name+"=") }) {
			out = append(out, v)
		}
	}
	return out
}

// checkContainer refuses what this executor cannot give a task. Errors: CodeInvalid.
func (e *Executor) checkContainer(p taskspec.Program) error {
	const op = "checking the task"
	c := p.Container
	if name := c.NodeCapability(); name != "" {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the process executor cannot give a task the capability %s: it belongs to the node", name),
			"remove it with --cap-drop, or run the service on a node with a Docker Engine")
	}
	if len(c.Capabilities()) > 0 && !e.userNS {
		return warden.Errorf(warden.CodeInvalid, op, "tasks of this node have no capabilities, since it has no user namespaces for them")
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
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a program of the node always runs as a user of its own, who is nobody there"), "leave out the user and the groups, or run an image")
	}
	return nil
}
