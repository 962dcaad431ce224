// Package taskspec defines what a task may ask for. The pure function Check runs wherever a spec
// crosses a trust boundary: in control for an operator's request, in the store when a command is
// applied, in the agent for a manager's assignment, and in the executors before a start. CheckAsked
// holds the stricter checks that only control makes, so that stored specs stay valid.
//
// The package does not depend on protobuf messages; api.TaskSpec.Values converts a spec for it. The
// executors and the small program that starts each task therefore need no protobuf. Whether zones,
// secrets and nodes exist and fit is checked by control, store and scheduler.
//
// Managers of different versions must apply a command alike, so Check may change its verdict on a
// stored spec only with a higher warden.ApplyVersion.
package taskspec

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/internal/lazy"
)

// Bounds of a stored spec, beside those in package warden.
const (
	imageMax    = 512     // bytes
	targetMax   = 255     // bytes of a file name
	resourceMax = 1 << 50 // nano CPUs or bytes, so that sums over a node can't overflow
)

// Bounds of a spec that an operator asks for.
const (
	askedImageMax = 256     // bytes, without the digest
	idsMax        = 1 << 16 // uids and gids that the user namespace of a task has
)

// Spec holds the values of a task's spec that Check validates.
type Spec struct {
	Program
	Files    []File // secrets
	Configs  []File
	Networks []Attachment // the networks that the task is in
	Identity *Identity    // nil if the task has none; see CheckIdentity
	// ReloadCommand has the form of Health.Test; see CheckReload.
	ReloadCommand []string

	Placement *Placement // nil on a node, which accepts the decisions of managers of any version
}

// Program is what an executor runs, apart from secrets. Each field reaches the executors unchanged.
type Program struct {
	Image            string
	Command          []string
	Env              []string // KEY=VALUE
	Labels           map[string]string
	LimitNanoCPUs    int64 // billionths of a CPU; 0: no limit
	LimitMemoryBytes int64 // 0: no limit
	LimitPids        int64 // processes and threads; 0: see PidsLimit
	StopGrace        time.Duration
	// Network is NetworkHost, NetworkNone or NetworkOwn. "" selects the executor's default.
	Network   string
	Container Container
	Mounts    []Mount
	Health    Health
	Logs      LogLimits
	// Templates says that the host name, the environment and the mounts may hold placeholders. The
	// node replaces them before an executor gets the program.
	Templates bool
}

// LogLimits says how much of a task's output is kept. A field that is 0 has its default.
type LogLimits struct {
	FileBytes int64  // the size at which a new file starts
	Files     uint32 // the number of files
}

// Ways to connect a task.
const (
	NetworkHost = "host" // it shares the node's network
	NetworkNone = "none" // a loopback device alone
	NetworkOwn  = "own"  // a network namespace and an address of its own
)

// Attachment is a network that a task is in.
type Attachment struct {
	Network string // its name, for messages
	Aliases []string
}

// Placement has the values that only managers use.
type Placement struct {
	ApplyVersion                        uint32 // selects the rules to check by
	ReserveNanoCPUs, ReserveMemoryBytes int64
	Constraints                         []string
	Platforms                           []string // the platforms that the image supports
	ReserveGeneric                      map[string]int64
	RestartKnown                        bool // the restart condition is valid
	RestartDelay                        time.Duration
}

// File is a secret or config as a task sees it.
type File struct {
	Secret string // the name of the secret or config, for messages
	// Target is an absolute path. The target of a secret may also be relative to warden.SecretsDir.
	Target         string
	UID, GID, Mode uint32
	// OnChange says how a running task reacts to a new version: OnChangeRestart (the default),
	// OnChangeSignal, OnChangeCommand or OnChangeNone.
	OnChange string
	Signal   string // with OnChangeSignal, as SignalName returns it
	Env      string // the environment variable that also gets a secret's value, or ""
}

// Check refuses a spec that is out of bounds. Errors: CodeInvalid, CodeTooLarge. No error contains
// the value of an environment variable.
func Check(s Spec) error {
	if s.Image == "" {
		return invalid("it names no image")
	}
	p := cmp.Or(s.Placement, &Placement{RestartKnown: true})
	delayMax := warden.RestartDelayMax
	if p.ApplyVersion >= warden.RestartDelayVersion {
		delayMax = warden.RestartPauseMax
	}
	for _, n := range []int64{p.ReserveNanoCPUs, p.ReserveMemoryBytes, s.LimitNanoCPUs, s.LimitMemoryBytes} {
		switch {
		case n < 0:
			return invalid("a reservation or limit is negative")
		case n > resourceMax:
			return invalid("a reservation or limit is %d; the maximum is %d", n, int64(resourceMax))
		}
	}
	switch {
	case !p.RestartKnown:
		return invalid("the restart condition is none of any, on-failure and none")
	case s.StopGrace < 0 || s.StopGrace > warden.StopGraceMax:
		return invalid("the stop grace period is %s; it must be from 0 to %s", s.StopGrace, warden.StopGraceMax)
	case p.RestartDelay < 0 || p.RestartDelay > delayMax:
		return invalid("the restart delay is %s; it must be from 0 to %s", p.RestartDelay, delayMax)
	case len(p.Constraints) > warden.ConstraintsMax:
		return tooLarge("%d constraints; the limit is %d", len(p.Constraints), warden.ConstraintsMax)
	}
	for _, c := range p.Constraints {
		if err := warden.CheckText("a constraint", c, warden.ConstraintMax); err != nil {
			return err
		}
	}
	for _, err := range []error{
		warden.CheckText("the image", s.Image, imageMax), warden.CheckLabels("labels", s.Labels), checkCommand(s.Command), checkEnv(s.Env), s.checkNames(),
	} {
		if err != nil {
			return err
		}
	}
	// The rules of older apply versions do not check networks.
	if s.Placement != nil && p.ApplyVersion < warden.NetworksVersion {
		return nil
	}
	if err := checkNetworks(s); err != nil || s.Placement != nil && p.ApplyVersion < warden.ContainersVersion {
		return err
	}
	if err := checkPlatforms(p.Platforms); err != nil {
		return err
	}
	if err := CheckGeneric(p.ReserveGeneric); err != nil {
		return err
	}
	if s.LimitPids < 0 || s.LimitPids > pidsMax {
		return invalid("a limit of %d processes; it must be from 0 to %d", s.LimitPids, pidsMax)
	}
	if err := CheckConfigs(s.Configs); err != nil {
		return err
	}
	for _, f := range slices.Concat(s.Files, s.Configs) {
		if err := f.checkOnChange(s.Placement); err != nil {
			return err
		}
	}
	if p.ApplyVersion >= warden.SecretEnvVersion {
		if err := CheckSecretEnv(s); err != nil {
			return err
		}
	}
	if p.ApplyVersion >= warden.NetworkSharesVersion {
		if err := cmp.Or(checkShareVersion(s.Mounts, p.ApplyVersion), CheckShares(s)); err != nil {
			return err
		}
	}
	if s.Templates && (s.Placement == nil || p.ApplyVersion >= warden.ProgramsVersion) {
		s.Mounts = withSampleVolumes(s.Mounts)
	}
	if err := checkMounts(s.Mounts, s.Configs, s.knowsPaths(), s.knowsHostMounts()); err != nil {
		return err
	}
	if s.knowsPaths() {
		if err := CheckSecrets(s.Files, s.Configs, s.Mounts); err != nil {
			return err
		}
	}
	if err := checkLogs(s); err != nil {
		return err
	}
	if err := s.Health.Check(); err != nil {
		return err
	}
	return checkContainer(s.Container, s.Network)
}

// knowsPaths reports whether the rules allow a secret at any path, and a config inside any mount.
func (s Spec) knowsPaths() bool {
	return s.Placement == nil || s.Placement.ApplyVersion >= warden.ProgramsVersion
}

// checkNames refuses too many secrets. Under the older rules, it also refuses a target that is not
// a file name.
func (s Spec) checkNames() error {
	if s.knowsPaths() && len(s.Files) <= warden.SecretRefsMax {
		return nil
	}
	return CheckFiles(s.Files)
}

func checkCommand(words []string) error {
	total := 0
	for _, w := range words {
		total += len(w)
		if strings.ContainsRune(w, 0) {
			return invalid("a word of the command has a zero byte")
		}
	}
	if len(words) > warden.CommandArgsMax || total > warden.CommandBytesMax {
		return tooLarge("the command has %d words of %d bytes; the limit is %d words of %d bytes", len(words), total, warden.CommandArgsMax, warden.CommandBytesMax)
	}
	return nil
}

func checkEnv(env []string) error {
	if len(env) > warden.EnvMax {
		return tooLarge("%d environment variables; the limit is %d", len(env), warden.EnvMax)
	}
	for i, e := range env {
		key, _, found := strings.Cut(e, "=")
		switch {
		case len(e) > warden.EnvBytesMax:
			return tooLarge("environment variable %d has %d bytes; the limit is %d", i+1, len(e), warden.EnvBytesMax)
		case !found || key == "":
			return invalid("environment variable %d is not KEY=VALUE", i+1)
		case strings.ContainsRune(e, 0):
			return invalid("environment variable %q has a zero byte", warden.Clip(key))
		}
	}
	return nil
}

// CheckFiles checks secrets whose targets must be file names, as before warden.ProgramsVersion.
// CheckSecrets also accepts paths.
func CheckFiles(files []File) error {
	if len(files) > warden.SecretRefsMax {
		return tooLarge("%d secrets; the limit is %d", len(files), warden.SecretRefsMax)
	}
	targets := make(map[string]bool, len(files))
	for _, f := range files {
		switch t := f.Target; {
		case t == "" || t == "." || t == ".." || len(t) > targetMax || strings.ContainsAny(t, "/\x00"):
			return invalid("the target %q of secret %q is not a file name", warden.Clip(t), warden.Clip(f.Secret))
		case targets[t]:
			return warden.Hint(invalid("two secrets have the target %q", warden.Clip(t)), "give each secret its own target=")
		case f.Mode > 0o777:
			return f.errMode()
		}
		targets[f.Target] = true
	}
	return nil
}

var filePattern = lazy.Regexp(`^[A-Za-z0-9._-]{1,128}$`)

// CheckTarget refuses a file name that not every executor can create. A valid name has 1 to 128
// characters from A-Z, a-z, 0-9, '.', '_' and '-'. Errors: CodeInvalid.
func CheckTarget(name string) error {
	if !filePattern().MatchString(name) || name == "." || name == ".." {
		return warden.Hint(invalid("the target %q of a secret is not a file name", warden.Clip(name)),
			"use 1 to 128 characters of A-Z, a-z, 0-9, '.', '_', '-'; the file appears in "+warden.SecretsDir)
	}
	return nil
}

// envKey matches the name of an environment variable. It is more lenient than a shell, because
// images use names such as discovery.type.
var envKey = lazy.Regexp(`^[!-<>-~]+$`)

// CheckAsked refuses settings that Check accepts in stored specs, but that no executor can run or
// no operator should request. now is the service's current spec, or nil for a new service. The
// limits and file owners in now are accepted, so that the rest of the service can still be changed.
// Errors: CodeInvalid.
func CheckAsked(s Spec, now *Spec) error {
	if name, _, _ := cutLast(s.Image, "@"); len(name) > askedImageMax {
		return invalid("the image has %d bytes; the limit is %d", len(name), askedImageMax)
	}
	for _, e := range s.Env {
		if key, _, _ := strings.Cut(e, "="); !envKey().MatchString(key) {
			return warden.Hint(invalid("%q is not the name of an environment variable", warden.Clip(key)), "use printable ASCII without spaces")
		}
	}
	if p := s.Placement; s.LimitNanoCPUs > 0 && s.LimitNanoCPUs < p.ReserveNanoCPUs || s.LimitMemoryBytes > 0 && s.LimitMemoryBytes < p.ReserveMemoryBytes {
		return invalid("a limit is lower than its reservation")
	}
	if err := checkAskedContainer(s.Container, s.Image, s.Network); err != nil {
		return err
	}
	if err := cmp.Or(checkAskedPropagation(s), checkTmpfsOwners(s.Mounts)); err != nil {
		return err
	}
	if err := checkAskedHealth(s.Health, s.Image); err != nil {
		return err
	}
	if now == nil {
		now = &Spec{}
	}
	for _, f := range s.Files {
		if strings.Contains(f.Target, "/") { // Check is as strict about a path
			continue
		}
		if err := CheckTarget(f.Target); err != nil {
			return err
		}
	}
	for _, f := range slices.Concat(s.Files, s.Configs) {
		sameOwner := func(o File) bool { return o.UID == f.UID && o.GID == f.GID }
		if max(f.UID, f.GID) >= idsMax && !slices.ContainsFunc(now.Files, sameOwner) {
			return warden.Hint(invalid("uid %d and gid %d of %q: tasks only have ids below %d", f.UID, f.GID, f.Secret, idsMax),
				"leave out uid and gid: the file then belongs to the task")
		}
	}
	return checkLimits(s, now)
}

// checkLimits refuses resource limits that are too low for a task to start.
func checkLimits(s Spec, now *Spec) error {
	kind := warden.KindOf(s.Image)
	least := int64(warden.LimitImageMin)
	if kind == warden.KindHost {
		least = warden.LimitHostMin
	}
	same := now.Image != "" && warden.KindOf(now.Image) == kind
	if n := s.LimitMemoryBytes; n > 0 && n < least && !(same && n == now.LimitMemoryBytes) {
		return warden.Hint(invalid("no task can start with a memory limit of %d bytes: the lowest is %d MiB", n, least>>20),
			"a number without a unit is in bytes: write 512m for 512 MiB")
	}
	if n := s.LimitNanoCPUs; n > 0 && n < warden.LimitNanoCPUsMin && !(same && n == now.LimitNanoCPUs) {
		return warden.Hint(invalid("a CPU limit of %g is too low: the lowest is 0.01", float64(n)/1e9), "1 is a whole processor")
	}
	return nil
}

func invalid(format string, args ...any) error {
	return warden.Errorf(warden.CodeInvalid, "", format, args...)
}

func tooLarge(format string, args ...any) error {
	return warden.Errorf(warden.CodeTooLarge, "", format, args...)
}
