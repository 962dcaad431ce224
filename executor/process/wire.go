package process

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/confine"
	"warden/executor/internal/runner"
	"warden/executor/mounts"
	"warden/internal/durable"
	"warden/internal/sensitive"
	"warden/taskspec"
	"warden/tmpfsmount"
)

// The daemon, the supervisor and init exchange frames over inherited pipes. A frame is a four-byte
// length followed by a JSON document. The values of secrets are never part of a document. They
// follow the job's frame as raw bytes.

// frameMax is the maximum size of a document. It fits the largest allowed command and environment,
// even with worst-case escaping.
const frameMax = 64 << 20

// job is what the daemon hands to a supervisor.
type job struct {
	Dir     string // the task's directory
	TaskID  string
	Service string // the service's name
	taskspec.Program
	Cgroup       cgroup
	IDBase       uint32 // the task's first uid and gid on the host
	UserNS       bool
	SecretMounts string // tmpfsmount.Detached or Bind
	Node         mounts.Node
	Secrets      []secretHeader
	Configs      []secretHeader // their values follow those of the secrets
	SecretsApart int            // how many of the last Configs are secrets; see asJob
	ProbeOnly    bool           // if true, build the root but run no program
	Check        []string       // the health check command; empty if there is none
	AwaitClient  bool           // whether the daemon attaches clients before the program starts
	Exposed      []string       // the ports that the image declares
	imageCommand []string       // see executor.ImageCommander; only the daemon needs it
	shell        []string       // the image's own shell; only the daemon needs it
	Variables    []runner.SecretVariable

	IdentityOwner *identityOwner // nil if the task has no identity
	Makes         bool           // whether the task gets warden.NextDir

	HasLease bool // whether Dir holds a lease

	HasShares bool     // whether the task has network shares
	shares    *os.File // the link to their mounter

	hold      *os.File // keeps the image on the node while the supervisor has it open
	FromImage bool     // whether the root is an image rather than the host's files
	Layers    []string // the image's layer directories, lowest first
	Writable  []string // directories that stay writable under a read-only root
	// Blank is the template of the file system that stores the task's writes to the image. If it is
	// empty, the writes go directly to the state directory.
	Blank string
	// OwnProfile keeps the host's AppArmor profiles off the task; see apparmor.go.
	OwnProfile bool
	// IsFirst says whether the program is process 1; see runFirst. The daemon decides, because the
	// pattern for that would stay in the memory of every init.
	IsFirst bool
}

// hostID translates a uid or gid inside the task to the id on the host. Without a user namespace,
// the task has a single id, to which all ids translate.
func (j job) hostID(id uint32) (uint32, error) {
	switch {
	case id >= confine.IDsPerTask:
		return 0, warden.Errorf(warden.CodeInvalid, "placing a secret", "uid or gid %d is not below %d", id, confine.IDsPerTask)
	case !j.UserNS:
		return j.IDBase, nil
	}
	return j.IDBase + id, nil
}

type secretHeader struct {
	Target         string
	UID, GID, Mode uint32
	Size           int
}

// initJob is what a supervisor hands to the task's init.
type initJob struct {
	Hostname string
	taskspec.Program
	ID         int // the task's uid and gid as init sees them; 0 in a user namespace
	SecretsFD  bool
	SecretsDir string
	ConfigsFD  bool
	IdentityFD int // init's descriptor of the mount with the identity, or 0
	NextFD     int // init's descriptor of the mount for warden.NextDir, or 0
	// Configs lists the targets of the configs. In the mount with the configs, each file is named
	// after its index in this list.
	Configs      []string
	ConfigsDir   string // path of the mount with the configs, if it is not detached
	SecretsApart int    // how many of the last Configs are secrets
	ProbeOnly    bool
	FromImage    bool
	IsFirst      bool
	Writable     []string
	User         user // the user of an image's program
	Mounted      []mounted
	Check        []string
	Limited      []string // the controllers in which the task has a cgroup of its own
	TerminalSize executor.TerminalSize
	// HasCgroupNS is set by init, if it could make a cgroup namespace.
	HasCgroupNS bool
	Variables   []runner.SecretVariable
	secretEnv   []string // the Variables with their values; never part of a frame
}

// report is a message from init to the supervisor, or from the supervisor to the daemon. It says
// that the program is running or why it could not start. Later, init sends another report with the
// program's exit status.
type report struct {
	// Console means that clients can attach. The supervisor then waits for a connected message.
	Console bool `json:",omitempty"`
	// Netns means that the task's network namespace exists. The supervisor then waits for a
	// connected message.
	Netns bool `json:",omitempty"`
	// Filled means that the new volumes have been filled from the image. Init then waits for an
	// acknowledgement.
	Filled  bool        `json:",omitempty"`
	Running bool        `json:",omitempty"`
	Code    warden.Code `json:",omitempty"`
	Op      string      `json:",omitempty"`
	Cause   string      `json:",omitempty"`
	Hint    string      `json:",omitempty"`
	Denied  bool        `json:",omitempty"` // whether the error is a permission error
	Full    bool        `json:",omitempty"` // whether the error is a lack of room on a disk
	Program int         `json:",omitempty"` // the code of an executor.ProgramError, or 0
	Exit    *ended      `json:",omitempty"`
	// Unjailed says why the supervisor of a running task could not give up all its privileges.
	Unjailed string `json:",omitempty"`
}

// connected is the daemon's answer to report.Console and report.Netns. It lets the start go on.
type connected struct{}

// ended is the program's exit code or fatal signal, as reported by wait(2).
type ended struct{ Code, Signal int }

func reportOf(err error) report {
	if err == nil {
		return report{Running: true}
	}
	r := report{Code: warden.CodeOf(err), Cause: err.Error(), Hint: warden.HintOf(err), Denied: errors.Is(err, fs.ErrPermission)}
	r.Full = durable.IsFull(err)
	if p, ok := errors.AsType[*executor.ProgramError](err); ok {
		r.Program = p.Code
	}
	return r
}

func (r report) err() error {
	if r.Code == "" {
		return nil
	}
	err := warden.Errorf(r.Code, r.Op, "%s", r.Cause)
	if r.Denied {
		err = warden.Recode(r.Code, r.Op, denied(r.Cause))
	} else if r.Full {
		err = warden.Recode(r.Code, r.Op, full(r.Cause))
	}
	if r.Hint != "" {
		err = warden.Hint(err, r.Hint)
	}
	if r.Program != 0 {
		err = &executor.ProgramError{Code: r.Program, Err: err}
	}
	return err
}

func writeFrame(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

func readFrame(r io.Reader, v any) error {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > frameMax {
		return fmt.Errorf("a frame of %d bytes exceeds the limit of %d", n, frameMax)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

// send writes the job and the values of its secrets and configs.
func (j job) send(w io.Writer, secrets []executor.SecretFile) error {
	if err := writeFrame(w, j); err != nil {
		return err
	}
	for _, s := range secrets {
		if err := s.Data.Use(func(b []byte) error { _, err := w.Write(b); return err }); err != nil {
			return err
		}
	}
	return nil
}

// receive is the inverse of send. The caller must call wipe to erase the files' data.
func receive(r io.Reader) (j job, files []tmpfsmount.File, wipe func(), err error) {
	wipe = func() {
		for _, f := range files {
			f.Data.Wipe()
		}
	}
	if err := readFrame(r, &j); err != nil {
		return j, files, wipe, err
	}
	for i, s := range slices.Concat(j.Secrets, j.Configs) {
		name, bytesMax := s.Target, warden.SecretBytesMax
		if i >= len(j.Secrets) {
			name, bytesMax = strconv.Itoa(i-len(j.Secrets)), warden.ConfigBytesMax
		}
		if s.Size < 0 || s.Size > bytesMax {
			return j, files, wipe, warden.Errorf(warden.CodeTooLarge, "receiving a secret", "the size of %d bytes is out of range", s.Size)
		}
		value := make([]byte, s.Size)
		_, err := io.ReadFull(r, value)
		file := tmpfsmount.File{Name: name, Mode: s.Mode, Data: sensitive.New(value)}
		files = append(files, file)
		if err != nil {
			return j, files, wipe, err
		}
		at := &files[len(files)-1]
		if at.UID, err = j.hostID(s.UID); err != nil {
			return j, files, wipe, err
		}
		if at.GID, err = j.hostID(s.GID); err != nil {
			return j, files, wipe, err
		}
	}
	return j, files, wipe, nil
}

// plan returns the tmpfs contents for the task's secrets and for its configs, with every file
// readable by the program. An owner of 0 stands for u, the user that the program starts as.
func (j job) plan(files []tmpfsmount.File, u user) (secrets, configs tmpfsmount.Plan, err error) {
	uid, gid := j.IDBase+uint32(u.UID), j.IDBase+uint32(u.GID)
	for i, f := range files {
		if f.UID == j.IDBase {
			f.UID = uid
		}
		if f.GID == j.IDBase {
			f.GID = gid
		}
		files[i] = f.For(uid, gid)
	}
	if secrets, err = tmpfsmount.NewPlan(files[:len(j.Secrets)]); err == nil {
		configs, err = tmpfsmount.NewConfigPlan(files[len(j.Secrets):])
	}
	return secrets, configs, err
}

// Files in a task's directory. None contains a secret, a command or an environment variable. They
// are renamed into place but not synced, because no task survives a power loss.
const (
	lockFile   = "lock"       // locked by the supervisor for as long as it lives
	recordFile = "task.json"  // holds a record
	exitFile   = "exit.json"  // holds an executor.Exit
	stopFile   = "stop.json"  // holds a stopOrder
	panicFile  = "supervisor" // standard error of the supervisor
	logFile    = "log"
	oldLogFile = "log.1"
	// With tmpfsmount.Bind, mountDir and configDir are the mount points of the secrets and configs
	// in the supervisor's own mount namespace.
	mountDir  = "secrets"
	configDir = "configs"
)

// record holds the data that a restarted daemon needs to find a task's supervisor. The supervisor
// writes it while holding the lock. If the lock is still held after a pidfd for PID was opened,
// that pidfd therefore refers to the supervisor.
type record struct {
	TaskID string
	PID    int
	IDBase uint32
	Start  time.Time
	Probe  bool `json:",omitempty"` // whether this is a trial task; see probe
	// Netns is true if the task and its supervisor have their own network namespace.
	Netns bool `json:",omitempty"`
	// Cgroup is nil in records of older daemons. The task then has the cgroup that cgroupOf
	// returns.
	Cgroup *cgroup `json:",omitempty"`

	StopGrace time.Duration `json:",omitempty"` // 0 means the default
	Service   string        `json:",omitempty"` // "" in records of older daemons
	Exposed   []string      `json:",omitempty"` // nil in records of older daemons

	// Interruptible is false for an older supervisor, which neither keeps StopGrace nor sets
	// Exit.Interrupted when the host stops it.
	Interruptible bool `json:",omitempty"`
	// Jails is false for a supervisor of release 0.4 or older, which keeps all its privileges.
	Jails bool `json:",omitempty"`
	// Unjailed repeats report.Unjailed for the next daemon.
	Unjailed string `json:",omitempty"`
}

// stopOrder tells the supervisor how long the program may take to exit after SIGTERM.
type stopOrder struct{ Grace time.Duration }

func writeJSON(dir, name string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	// The file is cut only after the write, so that it keeps the room from reserve.
	f, err := os.OpenFile(filepath.Join(dir, name+".new"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err := errors.Join(err, f.Truncate(int64(len(b))), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), filepath.Join(dir, name))
}

// reserve takes room for a later writeJSON, which then succeeds on a full disk too.
func reserve(dir, name string) error {
	f, err := os.OpenFile(filepath.Join(dir, name+".new"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	// Unlike a write, fallocate also works on file systems that copy on write.
	const bytes = 4 << 10
	if unix.Fallocate(int(f.Fd()), 0, 0, bytes) != nil {
		_, err = f.Write(make([]byte, bytes))
	}
	return errors.Join(err, f.Close())
}

func readJSON(dir, name string, v any) error {
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}
