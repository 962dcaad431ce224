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

	"warden"
	"warden/executor"
	"warden/executor/confine"
	"warden/executor/mounts"
	"warden/internal/sensitive"
	"warden/taskspec"
	"warden/tmpfsmount"
)

// What the three processes tell each other, over inherited pipes: a frame is the length of a JSON document in four bytes
// and the document. The values of secrets follow the job as they are: they are never in a document.

// frameMax bounds a document: a command and an environment at their limits, escaped at worst.
const frameMax = 64 << 20

// job is what the daemon hands to a supervisor.
type job struct {
	Dir     string // of this task
	TaskID  string
	Service string `json:"-"` // its name, for people
	taskspec.Program
	Cgroup       cgroup
	IDBase       uint32 // first uid and gid of the host that are this task's
	UserNS       bool
	SecretMounts string // tmpfsmount.Detached or Bind
	Node         mounts.Node
	Secrets      []secretHeader
	Configs      []secretHeader // their values follow those of the secrets
	ProbeOnly    bool           // build the root, run nothing
	Check        []string       // command of the health check; empty: the task has none

	hold      *os.File // of its image, which stays on the node for as long as the supervisor has this open
	FromImage bool     // its root is an image, else that of the image host
	Layers    []string // of the image: folders, lowest first
	Writable  []string // folders that it writes to although its root is read-only
	Blank     string   // a file system for what it writes to the image, to copy; "": it writes to the state directory
}

// hostID translates a uid or gid as the task sees it. Without a user namespace the task has one, which stands for all.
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
	ID         int // uid and gid of the task as its init sees them: 0 in a user namespace
	SecretsFD  bool
	SecretsDir string
	ConfigsFD  bool
	Configs    []string // paths of the files of the mount with configs, which are named by their numbers
	ConfigsDir string   // where that mount is, if it is not detached
	ProbeOnly  bool
	FromImage  bool
	Writable   []string
	User       user // of an image's program
	Mounted    []mounted
	Check      []string
}

// report is what init tells the supervisor, and the supervisor the daemon: first that the program runs, or why not; then
// (init only) how it ended.
type report struct {
	Netns   bool        `json:",omitempty"` // the task's network namespace is there; the supervisor waits for a connected
	Filled  bool        `json:",omitempty"` // new volumes have what the image has; init waits for an answer
	Running bool        `json:",omitempty"`
	Code    warden.Code `json:",omitempty"`
	Op      string      `json:",omitempty"`
	Cause   string      `json:",omitempty"`
	Hint    string      `json:",omitempty"`
	Denied  bool        `json:",omitempty"` // the kernel did not allow it
	Exit    *ended      `json:",omitempty"`
}

// connected is the daemon's answer to report.Netns: the program may run.
type connected struct{}

// ended is how the program ended, as wait(2) tells.
type ended struct{ Code, Signal int }

func reportOf(err error) report {
	if err == nil {
		return report{Running: true}
	}
	return report{Code: warden.CodeOf(err), Cause: err.Error(), Hint: warden.HintOf(err), Denied: errors.Is(err, fs.ErrPermission)}
}

func (r report) err() error {
	if r.Code == "" {
		return nil
	}
	err := warden.Errorf(r.Code, r.Op, "%s", r.Cause)
	if r.Denied {
		err = warden.Recode(r.Code, r.Op, denied(r.Cause))
	}
	if r.Hint != "" {
		err = warden.Hint(err, r.Hint)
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
		return fmt.Errorf("frame of %d bytes is over %d", n, frameMax)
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

// receive is the inverse of send. The caller wipes the files' data with wipe.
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
			return j, files, wipe, warden.Errorf(warden.CodeTooLarge, "receiving a secret", "%d bytes", s.Size)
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

// plan returns the mounts of the task's secrets and of its configs, which its program can read. The owner 0 means the user u that it starts as.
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

// Files of a task's directory. None holds a secret, a command or an environment. They need not survive a loss of power,
// since no task does: they are renamed into place, not synced.
const (
	lockFile   = "lock"       // locked by the supervisor for as long as it lives
	recordFile = "task.json"  // record
	exitFile   = "exit.json"  // executor.Exit
	stopFile   = "stop.json"  // stopOrder
	panicFile  = "supervisor" // standard error of the supervisor
	logFile    = "log"
	oldLogFile = "log.1"
	mountDir   = "secrets" // mount point in the supervisor's own namespace, for tmpfsmount.Bind
	configDir  = "configs" // the same
)

// record is what a daemon that starts again needs to find a task's supervisor. The supervisor writes it, while it holds the
// lock; so whoever opens a pidfd for PID and then finds the lock held knows that it is the supervisor's.
type record struct {
	TaskID string
	PID    int
	IDBase uint32
	Start  time.Time
	Probe  bool    `json:",omitempty"` // nobody's task: New was trying the machine
	Netns  bool    `json:",omitempty"` // the task, and the supervisor with it, has a network namespace of its own
	Cgroup *cgroup `json:",omitempty"` // nil: the one that the executor would give it; older daemons wrote none

	StopGrace time.Duration `json:",omitempty"` // 0: the default
}

// stopOrder says how long the program has after SIGTERM.
type stopOrder struct{ Grace time.Duration }

func writeJSON(dir, name string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	temp := filepath.Join(dir, name+".new")
	if err := os.WriteFile(temp, b, 0o600); err != nil {
		return err
	}
	return os.Rename(temp, filepath.Join(dir, name))
}

func readJSON(dir, name string, v any) error {
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}
